//! `seedlog replay`: runs a broker on the inputs of a recording.

mod exchanges;
mod follow;
mod requests;
mod share;
mod state;

use std::{
    fmt,
    fs::File,
    io,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::atomic::{AtomicI64, Ordering},
    time::Duration,
};

use seedlog_core::{
    broker::{Broker, Call, Effect},
    ids::{TopicName, TopicPartition},
    recording::{Digest, Entry, ReadError, Reader},
    time::Now,
};
use seedlog_server::{
    logging,
    recording::{BUILD_ID, apply, panics},
};

use self::{exchanges::Exchanges, follow::Follower};
use super::{
    inputs,
    output::{print, print_error, print_note},
    times,
};

/// The recorded time in milliseconds, for the log.
static WALL_TIME: AtomicI64 = AtomicI64::new(0);

#[derive(Debug, clap::Args)]
pub struct ReplayArgs {
    /// Recordings, or directories of them
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Stop after an input number, seconds since the start (12.5s) or an ISO 8601 time, and print partitions, groups and quorum
    #[arg(long, value_name = "TIME|INPUT", value_parser = until)]
    until: Option<Until>,
    /// List the decoded requests and responses
    #[arg(long)]
    requests: bool,
    /// Follow a record of this partition
    #[arg(long, value_name = "TOPIC-PARTITION", requires = "offset", value_parser = partition)]
    partition: Option<TopicPartition>,
    /// The offset of the record to follow
    #[arg(long, value_name = "N", requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
enum Until {
    Input(u64),
    Elapsed(Duration),
    Wall(i64),
}

fn until(text: &str) -> Result<Until, &'static str> {
    let elapsed = || Duration::try_from_secs_f64(text.strip_suffix('s')?.parse().ok()?).ok();
    let until = text
        .parse()
        .ok()
        .map(Until::Input)
        .or_else(|| elapsed().map(Until::Elapsed));
    until
        .or_else(|| times::parse_non_negative(text).ok().map(Until::Wall))
        .ok_or("expected an input number, seconds such as 12.5s, or a time such as 2026-01-31T12:00:00Z")
}

fn partition(text: &str) -> Result<TopicPartition, &'static str> {
    let parts = text
        .rsplit_once('-')
        .and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    let (topic, partition) = parts.ok_or("expected TOPIC-PARTITION, for example orders-0")?;
    Ok(TopicPartition {
        topic: TopicName::new(topic),
        partition,
    })
}

/// An input's number, from 1, and its time since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Moment {
    input: u64,
    elapsed: Duration,
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>8} {:>11.6}s",
            format!("#{}", self.input),
            self.elapsed.as_secs_f64()
        )
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
    #[error("not reproduced: {0}")]
    Differs(String),
    #[error("the recording ends before the node's start")]
    Empty,
}

pub fn run(args: &ReplayArgs) -> ExitCode {
    logging::start_with_clock(|out| {
        out.write_str(&times::format(WALL_TIME.load(Ordering::Relaxed)))
    });
    let (mut status, mut knows_partition, mut files) = (0, false, Vec::new());
    for path in &args.files {
        match inputs::files(path, "rec") {
            Ok(found) => files.extend(found),
            Err(error) => {
                print_error(format_args!("{}: {error}", path.display()));
                status = 2;
            }
        }
    }
    for file in &files {
        let title = if files.len() > 1 {
            print(format_args!("{}:", file.display()))
        } else {
            Ok(())
        };
        match title
            .map_err(Failure::from)
            .and_then(|()| replay(args, file))
        {
            Ok(knows) => knows_partition |= knows,
            Err(failure) => {
                print_error(format_args!("{}: {failure}", file.display()));
                let differs = matches!(
                    failure,
                    Failure::Differs(_) | Failure::Read(ReadError::Corrupt(_))
                );
                status = status.max(if differs { 1 } else { 2 });
            }
        }
    }
    if let Some(partition) = args
        .partition
        .as_ref()
        .filter(|_| status == 0 && !knows_partition)
    {
        print_error(format_args!(
            "partition {partition} does not exist in what was replayed"
        ));
        status = 2;
    }
    ExitCode::from(status)
}

fn corrupt(what: &str) -> Failure {
    ReadError::Corrupt(what.to_owned()).into()
}

/// Returns whether the partition to follow existed.
fn replay(args: &ReplayArgs, file: &Path) -> Result<bool, Failure> {
    let mut reader = Reader::new(File::open(file).map_err(ReadError::Io)?)?;
    let (build, config, identity, start) = match (reader.next_entry()?, reader.next_entry()?) {
        (Some(Entry::Build(build)), Some(Entry::Start(config, identity, start))) => {
            (build, config, identity, start)
        }
        (_, None) => return Err(Failure::Empty),
        _ => return Err(corrupt("it does not begin with the node's configuration")),
    };
    let (node, time) = (config.node_id, start.wall.as_millis());
    print_note(format_args!(
        "node {node}, started at {}, recorded by build {build}",
        times::format(time)
    ));
    if build != *BUILD_ID {
        print_note(format_args!(
            "this is another build, {}: its outputs may differ",
            *BUILD_ID
        ));
    }
    WALL_TIME.store(time, Ordering::Relaxed);
    let broker = match panics::catch(|| Broker::new(*config, identity, start)) {
        Ok(broker) => broker,
        Err(location) => {
            let recorded = reader.next_entry()?;
            print(compare_panic(Moment::default(), &location, recorded)?)?;
            return Ok(false);
        }
    };
    let follower = args
        .partition
        .clone()
        .zip(args.offset)
        .map(|(partition, offset)| Follower::new(partition, offset));
    let exchanges = (args.requests || follower.is_some()).then(Exchanges::default);
    let mut replay = Replay {
        args,
        broker,
        start,
        moment: Moment::default(),
        digest: Digest::default(),
        exchanges,
        follower,
        has_stopped: false,
        has_panicked: false,
    };
    let verdict = replay.run(&mut reader);
    if args.until.is_some() && !replay.has_panicked {
        state::print_state(&replay.broker)?;
    }
    let knows_partition = replay.has_panicked
        || replay
            .follower
            .as_ref()
            .is_some_and(|it| it.knows_partition(&replay.broker));
    replay
        .follower
        .map(Follower::finish)
        .into_iter()
        .flatten()
        .try_for_each(print)?;
    print(verdict?)?;
    Ok(knows_partition)
}

fn compare_panic(
    moment: Moment,
    location: &str,
    recorded: Option<Entry>,
) -> Result<String, Failure> {
    let what = format!("input #{} panics at {location}", moment.input);
    let file = |location: &str| location.rsplitn(3, ':').last().map(str::to_owned);
    match recorded {
        Some(Entry::Panic(recorded)) if recorded == location => Ok(format!("reproduced: {what}")),
        // Lines move between builds.
        Some(Entry::Panic(recorded)) if file(&recorded) == file(location) => {
            Ok(format!("reproduced: {what}, as the node did at {recorded}"))
        }
        Some(Entry::Panic(recorded)) => Err(Failure::Differs(format!(
            "{what}, and the node panicked at {recorded}"
        ))),
        _ => Err(Failure::Differs(format!(
            "{what}, and the recording has no panic there"
        ))),
    }
}

struct Replay<'a> {
    args: &'a ReplayArgs,
    broker: Broker,
    start: Now,
    moment: Moment,
    digest: Digest,
    /// Only if requests are listed or a record is followed.
    exchanges: Option<Exchanges>,
    follower: Option<Follower>,
    has_stopped: bool,
    has_panicked: bool,
}

impl Replay<'_> {
    /// Returns the verdict of a run that was reproduced.
    fn run(&mut self, reader: &mut Reader<File>) -> Result<String, Failure> {
        let mut cause = "the start".to_owned();
        let end = loop {
            self.take_effects()?;
            let Moment { input, elapsed } = self.moment;
            let differs = |how: &str| {
                Failure::Differs(format!(
                    "input #{input} ({cause}) at {:.6}s {how}",
                    elapsed.as_secs_f64()
                ))
            };
            match reader.next_entry()? {
                Some(Entry::Digest(digest)) if digest == self.digest.value() => {}
                Some(Entry::Digest(_)) => return Err(differs("is the first whose outputs differ")),
                Some(Entry::Panic(location)) => {
                    return Err(differs(&format!(
                        "does not panic, and the node panicked at {location}"
                    )));
                }
                Some(_) => return Err(corrupt("an input has no digest")),
                None => break "the recording ends within the last input",
            }
            if matches!(self.args.until, Some(Until::Input(last)) if input >= last) {
                break "stopped by --until";
            }

            let (now, call) = match reader.next_entry()? {
                Some(Entry::Call(now, call)) => (now, call),
                Some(Entry::Panic(location)) => {
                    return Err(differs(&format!(
                        "is the last: the node then panicked outside the state machine, at {location}"
                    )));
                }
                Some(_) => return Err(corrupt("an input is missing")),
                None if self.has_stopped => break "the node stopped",
                None => break "the recording ends while the node runs",
            };
            if !self.advance(now) {
                break "stopped by --until";
            }

            self.observe(&call)?;
            cause = describe(&call);
            if let Err(location) =
                panics::catch(|| apply(&mut self.broker, now.unwrap_or_default(), call))
            {
                self.has_panicked = true;
                return compare_panic(self.moment, &location, reader.next_entry()?);
            }
        };
        let (Moment { input, elapsed }, digest) = (self.moment, self.digest.value());
        Ok(format!(
            "reproduced: {input} inputs in {:.3}s, digest {digest:08x}; {end}",
            elapsed.as_secs_f64()
        ))
    }

    /// Moves to the time of the next call, unless that is beyond `--until`.
    fn advance(&mut self, now: Option<Now>) -> bool {
        let (elapsed, wall) = match now {
            Some(now) => (now.instant.since(self.start.instant), now.wall.as_millis()),
            None => (self.moment.elapsed, WALL_TIME.load(Ordering::Relaxed)),
        };
        let is_due = self.args.until.is_none_or(|until| match until {
            Until::Input(_) => true,
            Until::Elapsed(last) => elapsed <= last,
            Until::Wall(last) => wall <= last,
        });
        if is_due {
            self.moment = Moment {
                input: self.moment.input + 1,
                elapsed,
            };
            WALL_TIME.store(wall, Ordering::Relaxed);
        }
        is_due
    }

    fn observe(&mut self, call: &Call) -> io::Result<()> {
        let message = self
            .exchanges
            .as_mut()
            .and_then(|exchanges| exchanges.on_call(call));
        message.map_or(Ok(()), |message| self.on_message(&message))
    }

    fn take_effects(&mut self) -> io::Result<()> {
        if let Some(follower) = &mut self.follower {
            follower.on_state(self.moment, &self.broker);
        }
        while let Some(effect) = self.broker.poll_effect() {
            self.digest.add_effect(&effect);
            self.has_stopped |= matches!(effect, Effect::Stopped);

            if let Effect::Event(event) = &effect {
                tracing::error_span!(target: "seedlog::cli::replay", "input", n = self.moment.input)
                    .in_scope(|| logging::log(event));
            }
            let exchanges = self.exchanges.as_mut();
            if let Some(message) = exchanges.and_then(|it| it.on_effect(&effect)) {
                self.on_message(&message)?;
            }
        }
        Ok(())
    }

    fn on_message(&mut self, message: &exchanges::Message) -> io::Result<()> {
        if let Some(follower) = &mut self.follower {
            follower.on_message(self.moment, message, &self.broker);
        }
        if self.args.requests {
            print(format_args!("{} {}", self.moment, requests::line(message)))
        } else {
            Ok(())
        }
    }
}

/// Names a call without its content, which may be secret.
fn describe(call: &Call) -> String {
    if let Some((connection, _)) = call.frame() {
        return format!("a frame on {}", requests::connection(connection));
    }
    let name = match call {
        Call::Storage(_) | Call::StorageMany(_) | Call::RangeUnreadable { .. } => {
            "a storage completion"
        }
        Call::Timeout => "a timeout",
        Call::Stop => "the shutdown",
        Call::Connected { .. }
        | Call::Dialled { .. }
        | Call::Sent { .. }
        | Call::EndOfStream { .. }
        | Call::Closed { .. } => "a connection event",
        Call::Schemas { .. } => "a schema registry command",
        Call::Store { .. } => "an object store result",
        _ => "an update from the driver",
    };
    name.to_owned()
}
