//! `seedlog top`: the busiest clients, topics and partitions of a cluster, and who has problems.

mod sample;
mod screen;
mod view;

use std::{
    io::{self, IsTerminal as _},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use self::{sample::Sample, view::View};
use crate::{
    bootstrap::{Bootstrap, CommandError},
    group::{Lags, Queries},
    json,
    output::write_text,
    session::Session,
};

/// The lag of all groups costs far more than a sample.
const LAG_INTERVAL: Duration = Duration::from_secs(10);

/// Moves the cursor home, and clears the screen. It changes no mode, so Ctrl-C has nothing to restore.
const CLEAR: &str = "\x1b[H\x1b[J";

#[derive(Debug, clap::Args)]
pub struct TopArgs {
    /// The length of a sample
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3600))]
    interval: u64,
    /// The most rows of each table [default: 10, or what fits the terminal]
    #[arg(short = 'n', long, value_name = "COUNT")]
    rows: Option<usize>,
    /// Print one sample as JSON, with all rows
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub async fn run(args: &TopArgs) -> Result<(), CommandError> {
    let is_live = !args.json && io::stdout().is_terminal();
    let (mut session, mut queries) = (
        Session::new(&args.bootstrap)?,
        Queries::new(&args.bootstrap)?,
    );
    let mut before = Sample::take(&mut session).await?;
    let (mut groups, mut groups_due) = (Ok(Lags::default()), Instant::now());

    loop {
        let pause = sleep(Duration::from_secs(args.interval));
        if groups_due <= Instant::now() {
            groups = lags(&mut queries).await;
            groups_due = Instant::now() + LAG_INTERVAL;
        }
        pause.await;

        let after = Sample::take(&mut session).await?;
        let view = View::between(&before, &after, &groups);
        before = after;
        if is_live {
            let size = rustix::termios::tcgetwinsize(io::stdout()).ok();
            let size = size.map(|it| (usize::from(it.ws_col), usize::from(it.ws_row)));
            let text = screen::render(&view, args.rows, size.filter(|it| it.0 > 0 && it.1 > 0));
            write_text(&format!("{CLEAR}{text}"))?;
            continue;
        }

        match args.json {
            true => json::print(view.document(args.rows.unwrap_or(usize::MAX)))?,
            false => write_text(&screen::render(&view, args.rows, None))?,
        }
        return match view.gaps.is_empty() {
            true => Ok(()),
            false => Err(CommandError::Message(
                format!("the sample is incomplete: {}", view.gaps.join("; ")).into(),
            )),
        };
    }
}

async fn lags(queries: &mut Queries<'_>) -> Result<Lags, String> {
    let lags = queries.lags().await;
    lags.map_err(|error| format!("no lag of groups: {error}"))
}
