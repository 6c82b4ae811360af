//! `seedlog recover`: accepts the loss in a corrupt or missing log, so that its broker can open it again. `node` has the
//! operations on a whole node, and `remote` restores a cluster.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
    process::ExitCode,
};

use seedlog_core::{
    controller::decide::invalid_topic_name,
    ids::{TopicName, TopicPartition, Uuid},
    log::set_aside_name,
    logdir::files,
    recover::{FileChange, Plan, ReplicaPlan},
};
use seedlog_server::{
    Clock,
    files::{DirLock, LogDirError, imported, private},
};

use super::{
    output::{print, print_error},
    start,
};
use crate::start::StartArgs;

pub(crate) mod journal;
mod node;
mod remote;
mod scan;

pub(crate) use self::remote::is_half_restored;

/// The exit status of a restore that lacks something that was uploaded.
const INCOMPLETE: u8 = 3;
const NOT_A_LOG_DIR: &str = "not a log directory: it has no meta.properties";

/// Options of `seedlog recover`.
#[derive(Debug, clap::Args)]
pub struct RecoverArgs {
    /// The broker's log directory
    #[arg(long, value_name = "DIR")]
    #[arg(
        required_unless_present = "from_remote",
        conflicts_with = "from_remote"
    )]
    log_dir: Option<PathBuf>,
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
    #[arg(conflicts_with_all = ["restored", "salvage_metadata", "from_remote", "topic", "partition"])]
    survivors: Option<Vec<i32>>,
    /// Admit a log directory that was restored from a backup or a disk snapshot
    #[arg(long, group = "whole_node")]
    restored: bool,
    /// Rebuild a corrupt metadata log from its intact records, if no other controller has it; this node becomes the only voter
    #[arg(long, group = "whole_node")]
    salvage_metadata: bool,
    /// Restore a cluster from tiered storage, with the configuration file of its first node [default: KAFKA_* variables]
    #[arg(long, value_name = "FILE", group = "whole_node", num_args = 0..=1, action = clap::ArgAction::Set)]
    from_remote: Option<Vec<PathBuf>>,
    /// With --from-remote: the cluster to restore, if the store has several
    #[arg(long, value_name = "ID", conflicts_with = "log_dir")]
    cluster_id: Option<String>,
    /// With --from-remote: the brokers that get the replicas [default: the voters, or without any the old brokers]
    #[arg(long, value_name = "IDS", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    #[arg(conflicts_with = "log_dir")]
    brokers: Option<Vec<i32>>,
    /// With --from-remote: exit once the cluster can start; the same command without this option then copies its history
    #[arg(long, conflicts_with = "log_dir", requires = "accept_data_loss")]
    no_copy: bool,
    /// Apply the recovery; the broker must be stopped
    #[arg(long)]
    accept_data_loss: bool,
}

pub fn run(args: &RecoverArgs) -> ExitCode {
    let log_dir = args.log_dir.as_deref().map(imported::data_dir);
    let recovered = match (&log_dir, args.topic.as_deref().zip(args.partition)) {
        (Some(root), Some((topic, partition))) => recover(args, root, topic, partition),
        (Some(root), None) => node::recover(args, root),
        (None, _) => {
            let source = StartArgs {
                config: args.from_remote.iter().flatten().next().cloned(),
                overrides: Vec::new(),
            };
            match start::load(&source) {
                Ok(config) => match remote::recover(args, &config) {
                    Ok(false) => return ExitCode::from(INCOMPLETE),
                    result => result.map(drop),
                },
                Err(error) => return start::config_error(error),
            }
        }
    };
    match recovered {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(error);
            ExitCode::FAILURE
        }
    }
}

fn check(root: &Path, topic: &str) -> io::Result<()> {
    if topic == "__cluster_metadata" {
        return Err(io::Error::other(
            "the metadata log cannot be truncated: a voter must not forget committed records; see --salvage-metadata",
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
    if super::import::belongs_to_kafka(root) {
        return Err(failure(
            root,
            "it is Apache Kafka's directory, which Seedlog does not change; see seedlog import",
        ));
    }
    Ok(())
}

fn recover(args: &RecoverArgs, root: &Path, topic: &str, partition: i32) -> io::Result<()> {
    check(root, topic)?;
    let lock = DirLock::take(root, &mut Vec::new());
    let _lock = match lock {
        // Also for a report, which would otherwise count records as lost that the journal has.
        Ok(lock) => journal::replay(root).map(|()| Some(lock))?,
        Err(error) if args.accept_data_loss => return Err(io::Error::other(error)),
        Err(LogDirError::InUse { .. }) => None,
        Err(error) => {
            print_error(format_args!(
                "{error}; this report ignores the records in the journal"
            ));
            None
        }
    };
    let name = TopicPartition {
        topic: TopicName::new(topic),
        partition,
    };
    let replica = ReplicaPlan::read(&name, Clock::start().now(), &mut scan::read_only(root));
    let replica =
        replica.map_err(|error| io::Error::other(format!("{}{error}", root.join("").display())))?;
    let plan = replica.plan();
    plan.report().iter().try_for_each(print)?;
    if !args.accept_data_loss {
        return print(if plan.loses_data() {
            "Nothing was changed. To recover the log, stop the broker and repeat this command with --accept-data-loss."
        } else {
            "Nothing was changed. The log needs no recovery."
        });
    }
    if let Some((segment, len)) = replica.truncation() {
        let backup = back_up(root, &name, segment.name())?;
        print(format_args!(
            "The affected segments are saved in {}.",
            backup.display()
        ))?;
        let path = root.join(segment.relative());
        replace_with_prefix(root, &path, *len).map_err(|error| failure(&path, error))?;
    }
    apply(root, plan)
}

/// Replaces a file with a copy of its first `len` bytes. Its other names, such as Kafka's or a backup's, keep the whole.
fn replace_with_prefix(root: &Path, path: &Path, len: u64) -> io::Result<()> {
    // Recovery removes a segment's leftover by its suffix.
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".copy.cleaned");
    copy(root, path, temporary.as_ref(), len)?;
    fs::rename(temporary, path)?;
    sync(path.parent().unwrap_or(root))
}

/// Copies at most `len` bytes to a new file, even if `to` is a link to `from`.
fn copy(root: &Path, from: &Path, to: &Path, len: u64) -> io::Result<()> {
    let mut copy = private::create_file(to)?;
    set_owner(root, &copy)?;
    io::copy(&mut File::open(from)?.take(len), &mut copy)?;
    copy.sync_all()
}

fn apply(root: &Path, plan: &Plan) -> io::Result<()> {
    for change in plan.changes() {
        match change {
            FileChange::Replace(path, content) => replace(root, path.relative(), content)?,
            FileChange::Remove(path) => remove(root, path.relative())?,
        }
    }
    print(plan.next_step())
}

/// Links the segment that will be replaced, and the later ones, which will be removed.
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
                if fs::hard_link(&from, &to).is_err() {
                    copy(root, &from, &to, u64::MAX)?;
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
        let mut file = private::create_file(&temporary)?;
        set_owner(root, &file)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        sync(path.parent().unwrap_or(root))
    };
    write().map_err(|error| failure(&path, error))
}

/// The broker must still be able to write the file if root runs this command.
fn set_owner(root: &Path, file: &File) -> io::Result<()> {
    let user = file.metadata()?.uid();
    let owner = match fs::metadata(root.join(files::META_PROPERTIES)) {
        Ok(owner) => owner,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        // A restore writes `meta.properties` last. Only root can give files to the directory's owner.
        Err(_) if user == 0 => fs::metadata(root)?,
        Err(_) => return Ok(()),
    };
    if user != owner.uid() {
        fchown(file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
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
