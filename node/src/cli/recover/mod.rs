//! `seedlog recover`: accepts the loss in a corrupt or missing log, so that its broker can open it again. [`node`] has the
//! operations on a whole node.
//!
//! Apart from replaying the journal, the command changes no segment. It lowers the flushed offset to the end of the valid
//! records, which lets the broker's own recovery truncate there and nowhere earlier.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
    process::ExitCode,
};

use seedlog_core::{
    controller::decide::invalid_topic_name,
    ids::{Offset, TopicName, TopicPartition, Uuid},
    log::{checkpoint, partition_metadata, set_aside_name},
    logdir::{SyncedMarks, files},
    storage::{FilePath, LogDirId, Owner},
};

use self::scan::Scan;
use super::output::{complain, print};
use crate::files::private;
use crate::files::{DirLock, LogDirError};

mod journal;
mod node;
mod scan;

const NOT_A_LOG_DIR: &str = "not a log directory: it has no meta.properties";

/// Options of `seedlog recover`.
#[derive(Debug, clap::Args)]
pub(super) struct RecoverArgs {
    /// The broker's log directory
    #[arg(long, value_name = "DIR")]
    log_dir: PathBuf,
    /// The topic
    #[arg(
        short,
        long,
        required_unless_present = "whole_node",
        conflicts_with = "whole_node"
    )]
    topic: Option<String>,
    /// The partition
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    #[arg(required_unless_present = "whole_node", conflicts_with = "whole_node")]
    partition: Option<i32>,
    /// Make this node the only voter of the controller quorum, after a majority of the voters lost their disks
    #[arg(long, group = "whole_node")]
    force_quorum: bool,
    /// With --force-quorum: all other nodes that still have their disks [default: the brokers that are not controllers]
    #[arg(long, value_name = "IDS", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    #[arg(conflicts_with_all = ["restored", "topic", "partition"])]
    survivors: Option<Vec<i32>>,
    /// Admit a log directory that was restored from a backup or a disk snapshot
    #[arg(long, group = "whole_node")]
    restored: bool,
    /// Apply the recovery; the broker must be stopped
    #[arg(long)]
    accept_data_loss: bool,
}

pub(super) fn run(args: &RecoverArgs) -> ExitCode {
    let recovered = match args.topic.as_deref().zip(args.partition) {
        Some((topic, partition)) => recover(args, topic, partition),
        None => node::recover(args),
    };
    match recovered {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            complain(error);
            ExitCode::FAILURE
        }
    }
}

fn check(root: &Path, topic: &str) -> io::Result<()> {
    if topic == "__cluster_metadata" {
        return Err(io::Error::other(
            "the metadata log cannot be truncated: a voter must not forget committed records",
        ));
    }
    if invalid_topic_name(topic).is_some() {
        return Err(io::Error::other(format!(
            "`{topic}` is not a valid topic name"
        )));
    }
    if read(&root.join(files::META_PROPERTIES))?.is_none() {
        return Err(failure(root, NOT_A_LOG_DIR));
    }
    Ok(())
}

fn recover(args: &RecoverArgs, topic: &str, partition: i32) -> io::Result<()> {
    let root = &args.log_dir;
    check(root, topic)?;
    let lock = DirLock::take(root, &mut Vec::new());
    let _lock = match lock {
        // Also for a report, which would otherwise count records as lost that the journal has.
        Ok(lock) => journal::replay(root).map(|()| Some(lock))?,
        Err(error) if args.accept_data_loss => return Err(io::Error::other(error)),
        Err(LogDirError::InUse { .. }) => None,
        Err(error) => {
            complain(format_args!(
                "{error}; this report ignores the records in the journal"
            ));
            None
        }
    };
    let name = TopicPartition {
        topic: TopicName::new(topic),
        partition,
    };
    let dir = root.join(name.to_string());
    let topic_id = read(&dir.join(partition_metadata::FILE_NAME))?
        .and_then(|text| partition_metadata::parse(&text));
    let topic_id = topic_id.ok_or_else(|| {
        failure(&dir, "no such replica; if its directory was lost, start the broker once so that it recreates partition.metadata")
    })?;
    let mut marks = SyncedMarks::new(Owner::NOBODY, &FilePath::root(LogDirId(0)));
    marks.load(&read(&root.join(files::SYNCED_MARKS))?.unwrap_or_default());
    let mut recovery_points = offsets(&root.join(files::RECOVERY_POINT))?;
    let flushed = marks
        .get(topic_id, name.partition)
        .max(recovery_points.remove(&name).unwrap_or(0));
    let log_starts = offsets(&root.join(files::LOG_START))?;
    let log_start = log_starts.get(&name).copied().unwrap_or(0);
    let scan = scan::scan(root, &name, log_start, flushed)?;
    print(format_args!(
        "{name}: valid records: {}",
        range(scan.start, scan.end)
    ))?;
    describe_loss(&scan, log_start, flushed)?;
    if !args.accept_data_loss {
        return print(
            "Nothing was changed. To recover the log, stop the broker and repeat this command with --accept-data-loss.",
        );
    }
    if let Some((segment, _)) = &scan.cut {
        let backup = back_up(root, &name, segment)?;
        print(format_args!(
            "The affected segments are saved in {}.",
            backup.display()
        ))?;
    }
    remove(root, files::CLEAN_SHUTDOWN)?;
    advance_log_start(root, log_starts, &name, scan.start)?;
    // Records below the log start need not be readable.
    let keep = if scan.end > scan.start { scan.end } else { 0 };
    marks.advance(topic_id, name.partition, flushed);
    marks.lower(topic_id, name.partition, keep);
    replace(root, files::SYNCED_MARKS, &marks.to_bytes())?;
    replace(
        root,
        files::RECOVERY_POINT,
        checkpoint::encode_offsets(&recovery_points).as_bytes(),
    )?;
    print(format_args!(
        "Start the broker: {name} continues at offset {}.",
        scan.end
    ))
}

/// Accepts the loss of the first segments as a deletion.
fn advance_log_start(
    root: &Path,
    mut log_starts: BTreeMap<TopicPartition, Offset>,
    name: &TopicPartition,
    start: Offset,
) -> io::Result<()> {
    if log_starts.insert(name.clone(), start).unwrap_or(0) == start {
        return Ok(());
    }
    replace(
        root,
        files::LOG_START,
        checkpoint::encode_offsets(&log_starts).as_bytes(),
    )
}

fn describe_loss(scan: &Scan, log_start: Offset, flushed: Offset) -> io::Result<()> {
    if scan.start > log_start {
        print(format_args!(
            "The first segment is missing. Recovery loses {} and advances the log start offset.",
            range(log_start, scan.start)
        ))?;
    } else if scan.end >= flushed {
        print("No flushed record is corrupt or missing.")?;
    }
    if scan.end >= flushed {
        return Ok(());
    }
    if let Some((segment, position)) = &scan.cut {
        print(format_args!(
            "The valid data ends at byte {position} of {segment}."
        ))?;
    }
    print(format_args!(
        "Recovery loses {}, and any unflushed records after them. New records reuse these offsets.",
        range(scan.end, flushed)
    ))?;
    print(
        "If another replica is intact, elect that one instead: followers truncate to match their leader.",
    )
}

fn range(from: Offset, to: Offset) -> String {
    if from < to {
        format!("offsets {from} to {}", to - 1)
    } else {
        "none".to_owned()
    }
}

/// Copies the segment that will be truncated, and links the later ones, which will be removed.
fn back_up(root: &Path, name: &TopicPartition, first: &str) -> io::Result<PathBuf> {
    let mut paths = (1..u128::MAX)
        .map(|number| root.join(set_aside_name(name, Uuid(number.to_be_bytes()), "corrupt")));
    let backup = paths
        .find(|path| !path.exists())
        .expect("a directory has finitely many entries");
    let save = || {
        private::create_dir(&backup)?;
        for entry in fs::read_dir(root.join(name.to_string()))? {
            let entry = entry?;
            let (file, from) = (entry.file_name(), entry.path());
            if from.extension().is_some_and(|it| it == "log") && file >= *first {
                let to = backup.join(&file);
                if file == first || fs::hard_link(&from, &to).is_err() {
                    fs::copy(&from, &to)?;
                }
                sync(&to)?;
            }
        }
        sync(&backup).and_then(|()| sync(root))
    };
    save().map_err(|error| failure(&backup, error))?;
    Ok(backup)
}

fn replace(root: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let (path, temporary) = (root.join(name), root.join(format!("{name}.tmp")));
    let write = || {
        let mut file = private::file_options(&temporary)
            .truncate(true)
            .open(&temporary)?;
        // The broker must still be able to write the file if root runs this command.
        let owner = fs::metadata(root.join(files::META_PROPERTIES))?;
        if file.metadata()?.uid() != owner.uid() {
            fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
        }
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        sync(path.parent().unwrap_or(root))
    };
    write().map_err(|error| failure(&path, error))
}

fn remove(root: &Path, name: &str) -> io::Result<()> {
    let path = root.join(name);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => sync(path.parent().unwrap_or(root)),
    }
    .map_err(|error| failure(&path, error))
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn offsets(path: &Path) -> io::Result<BTreeMap<TopicPartition, Offset>> {
    let parsed = read(path)?.map(|bytes| checkpoint::parse_offsets(&bytes));
    Ok(parsed
        .transpose()
        .map_err(|error| failure(path, error))?
        .unwrap_or_default())
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failure(path, error)),
    }
}

fn failure(path: &Path, cause: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {cause}", path.display()))
}
