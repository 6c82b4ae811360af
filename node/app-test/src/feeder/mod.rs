//! Writes the input in the background.

mod command;
mod follower;
mod load;
mod pace;
mod records;

use std::{collections::BTreeSet, process::Command, sync::Arc};

use seedlog_server::client::Client;
use tokio::{sync::oneshot, task::JoinHandle};

pub(crate) use self::load::Load;
use self::{command::Feed, pace::Pace, records::Source};
use super::{TestArgs, history::Id, instances::Directory, recorder::Recorder, template::Template};

/// Bounds the memory that the verdict needs for the input.
const RECORDS_MAX: u32 = 1_000_000;
const BYTES_MAX: usize = 256 << 20;

#[derive(Debug)]
pub(crate) struct Feeder {
    /// `None` with --feed.
    pub(crate) source: Option<Source>,
    /// Dropped to end the task.
    running: oneshot::Sender<()>,
    task: JoinHandle<Result<BTreeSet<Id>, String>>,
}

impl Feeder {
    /// `command` is that of --feed.
    pub(crate) fn start(
        args: &TestArgs,
        command: Option<Command>,
        template: &Template,
        client: &Client,
        recorder: Arc<Recorder>,
        load: Load,
        directory: &Directory,
    ) -> Result<Self, String> {
        let ((running, stopped), pace) = (
            oneshot::channel(),
            Pace::new(&args.workload, recorder, load.clone()),
        );
        let (source, task) = if let Some(command) = command {
            let feed = Feed::start(command, directory)
                .map_err(|error| format!("cannot start --feed: {error}"))?;
            let feeding = feed.run(pace, stopped, args.timeout());
            let following = follower::follow(client.clone(), args.workload.input_topics(), load);
            let task = tokio::spawn(async move {
                tokio::select! {
                    accepted = feeding => accepted,
                    Err(error) = following => Err(format!("cannot read what --feed wrote: {error}")),
                }
            });
            (None, task)
        } else {
            let source = Source::new(client, &args.workload, template);
            (
                Some(source.clone()),
                tokio::spawn(source.feed(pace, load, stopped)),
            )
        };
        Ok(Self {
            source,
            running,
            task,
        })
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits until every record is acknowledged. Returns the ids that --feed has printed.
    pub(crate) async fn finish(self) -> Result<BTreeSet<Id>, String> {
        drop(self.running);
        let result = self
            .task
            .await
            .unwrap_or_else(|error| Err(error.to_string()));
        result.map_err(|error| format!("cannot write the input: {error}"))
    }

    /// Kills --feed at once.
    pub(crate) fn abort(self) {
        self.task.abort();
    }
}

fn check_limits(records: usize, bytes: usize) -> Result<(), String> {
    if records > RECORDS_MAX as usize || bytes > BYTES_MAX {
        return Err(format!(
            "it exceeds the limit of {RECORDS_MAX} records or {} MiB; lower --rate or --backlog",
            BYTES_MAX >> 20
        ));
    }
    Ok(())
}
