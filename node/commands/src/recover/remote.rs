//! `seedlog recover --from-remote`: builds the log directory of a new cluster's first node from the object store.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use seedlog_core::{
    broker::{BrokerConfig, Listener},
    ids::NodeId,
    logdir::files::{BOOTSTRAP_PROPERTIES, META_PROPERTIES, MetaProperties},
    recover::{FileChange, Gap, PerformAll, RecoverError, RemoteBackup, RemoteHistory},
    time::Timestamp,
};
use seedlog_server::{
    Clock,
    config::NodeConfig,
    files::{DirLock, private},
    remote::ObjectStore,
    sys,
};

use super::{RecoverArgs, failure, read, remove, replace, set_owner, sync};
use crate::output::{print, print_error, print_note};

const NO_STORE: &str =
    "--from-remote needs remote.log.storage.system.enable=true and seedlog.remote.storage.url";
/// Holds the seed of the new cluster until its files are complete, so that a repeated command continues with the same one.
const SEED_FILE: &str = "unfinished-restore";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// A node on such a directory would start an empty cluster.
pub(crate) fn is_half_restored(root: &Path) -> bool {
    root.join(SEED_FILE).exists() && !root.join(META_PROPERTIES).exists()
}

/// Returns whether nothing is missing.
pub(super) fn recover(args: &RecoverArgs, node: &NodeConfig) -> io::Result<bool> {
    for note in &node.notes {
        print_error(format_args!("warning: {note}"));
    }
    let config = unbound_config(node);
    let store = ObjectStore::from_properties(&config.properties).map_err(io::Error::other)?;
    let store = store.ok_or_else(|| io::Error::other(NO_STORE))?;
    let perform = &mut |ops| store.perform_all(ops);
    let root = node
        .log_dirs
        .first()
        .expect("a valid config has a log directory");
    if args.accept_data_loss
        && let Some(meta) = read(&root.join(META_PROPERTIES))?
    {
        return resume(args, root, &meta, perform);
    }
    let (id, reading) = (
        args.cluster_id.as_deref(),
        &mut progress("read", "partitions"),
    );
    let backup =
        RemoteBackup::read_with_progress(id, now(), perform, reading).map_err(io::Error::other)?;
    backup.report(now()).iter().try_for_each(print)?;
    let has_backups = !backup.has_problems();
    if args.accept_data_loss {
        return Ok(restore(args, (root, &config), backup, perform)? && has_backups);
    }
    let has_records = report(backup.check(perform, &mut progress("checked", "segments")))?;
    print(format_args!(
        "Nothing was changed. To restore into {}, repeat this command with --accept-data-loss.",
        root.display()
    ))?;
    Ok(has_records && has_backups)
}

fn resume(
    args: &RecoverArgs,
    root: &Path,
    meta: &[u8],
    perform: PerformAll<'_>,
) -> io::Result<bool> {
    let id = MetaProperties::parse(meta)
        .ok()
        .and_then(|it| it.cluster_id);
    let history = id
        .map(|it| RemoteHistory::resume(&it, perform))
        .transpose()
        .map_err(io::Error::other)?;
    let message = "the log directory is not empty, and the store has no unfinished copy for its cluster: the copy has ended, or this is not its store; a new restore needs an empty log.dirs";
    let history = history.flatten().ok_or_else(|| failure(root, message))?;
    if args
        .cluster_id
        .as_ref()
        .is_some_and(|it| !history.has_source(it))
    {
        return Err(failure(
            root,
            "it was restored from another cluster; a new restore needs an empty log.dirs",
        ));
    }
    remove(root, SEED_FILE)?;
    print("The log directory is restored already, so only its copy goes on.")?;
    history
        .problems()
        .iter()
        .try_for_each(|it| print(format_args!("Incomplete: {it}.")))?;
    Ok(finish(args, &history, perform)? && history.problems().is_empty())
}

fn restore(
    args: &RecoverArgs,
    (root, config): (&Path, &BrokerConfig),
    backup: RemoteBackup,
    perform: PerformAll<'_>,
) -> io::Result<bool> {
    let mut unsynced = Vec::new();
    let lock = DirLock::take(root, &mut unsynced).map_err(io::Error::other)?;
    let saved = read(&root.join(SEED_FILE))?.and_then(|it| <[u8; 32]>::try_from(&it[..]).ok());
    if saved.is_none() || root.join(META_PROPERTIES).exists() {
        check_empty(root, store_directory(config).as_deref())
            .map_err(|error| failure(root, error))?;
    }
    let seed = saved.map_or_else(sys::random, Ok)?;
    unsynced
        .iter()
        .try_for_each(|dir| sync(dir))
        .map_err(|error| failure(root, error))?;
    replace(root, SEED_FILE, &seed)?;
    let brokers: Option<Vec<NodeId>> = args
        .brokers
        .as_ref()
        .map(|ids| ids.iter().copied().map(NodeId).collect());
    let (plan, history) = backup
        .prepare(config, brokers.as_deref(), seed, now(), perform)
        .map_err(io::Error::other)?;
    let copied = (!history.is_read_in_place())
        .then(|| copy(&history, perform))
        .transpose()?;
    plan.report().iter().try_for_each(print)?;
    for change in plan.changes() {
        let FileChange::Replace(path, content) = change else {
            unreachable!("an empty directory has nothing to remove");
        };
        let whole = root.join(path.relative());
        create_parents(root, &whole).map_err(|error| failure(&whole, error))?;
        replace(root, path.relative(), content)?;
    }
    remove(root, SEED_FILE)?;
    drop(lock);
    print(plan.next_step())?;
    copied.map_or_else(|| finish(args, &history, perform), Ok)
}

fn finish(
    args: &RecoverArgs,
    history: &RemoteHistory,
    perform: PerformAll<'_>,
) -> io::Result<bool> {
    print(format_args!(
        "The new cluster can serve now. Until its history is copied, keep {} in the store.",
        history.old_prefixes()
    ))?;
    if args.no_copy {
        return print(
            "To copy it, and to learn of missing records, repeat this command without --no-copy.",
        )
        .map(|()| true);
    }
    copy(history, perform)
}

fn copy(history: &RemoteHistory, perform: PerformAll<'_>) -> io::Result<bool> {
    print("Copying the objects for the new cluster. The old cluster's objects are not changed.")?;
    print_note("after an interruption, the same command resumes");
    let is_complete = report(history.copy(perform, &mut progress("copied", "segments")))?;
    let reason = match (is_complete, history.problems()) {
        (false, _) => {
            Some("if the missing objects may return: this command then fills the gaps".to_owned())
        }
        (true, []) => history.reason_to_keep(perform).map_err(io::Error::other)?,
        (true, _) => Some("until you have checked what is incomplete".to_owned()),
    };
    let old = history.old_prefixes();
    let advice = reason.map_or_else(
        || format!("Once the old cluster is gone, {old} may be deleted"),
        |it| format!("Keep {old} {it}"),
    );
    print(format_args!(
        "The history is copied; a corrupt chunk shows only when it is read. {advice}."
    ))?;
    Ok(is_complete)
}

/// Returns whether there is no gap.
fn report(gaps: Result<Vec<Gap>, RecoverError>) -> io::Result<bool> {
    let gaps = gaps.map_err(io::Error::other)?;
    gaps.iter()
        .try_for_each(|gap| print(format_args!("Incomplete: {gap}.")))?;
    Ok(gaps.is_empty())
}

fn progress(verb: &str, noun: &str) -> impl FnMut(usize, usize) {
    let mut next = Instant::now();
    move |done, total| {
        if done == total || Instant::now() >= next {
            print_note(format_args!("{verb} {done} of {total} {noun}"));
            next = Instant::now() + PROGRESS_INTERVAL;
        }
    }
}

fn now() -> Timestamp {
    Clock::start().now().wall
}

/// Binds no port, since the old cluster may still use them.
fn unbound_config(node: &NodeConfig) -> BrokerConfig {
    let mut config = node.broker_config(&[]);
    let listeners = node.listeners.iter().map(|listener| Listener {
        name: listener.name.clone(),
        advertised_host: listener.advertised_host.clone(),
        advertised_port: listener.advertised_port,
        kind: listener.kind,
    });
    config.listeners = listeners.collect();
    config
}

fn store_directory(config: &BrokerConfig) -> Option<PathBuf> {
    let url = config.properties.get("seedlog.remote.storage.url")?;
    fs::canonicalize(url.trim().strip_prefix("file://")?).ok()
}

fn check_empty(root: &Path, store: Option<&Path>) -> io::Result<()> {
    for entry in fs::read_dir(root.canonicalize()?)? {
        let entry = entry?;
        let name = entry.file_name();
        let holds_store = store.is_some_and(|store| store.starts_with(entry.path()));
        let is_own = name.to_string_lossy().starts_with(SEED_FILE) || name == BOOTSTRAP_PROPERTIES;
        if !is_own && name != ".lock" && name != "lost+found" && !holds_store {
            return Err(io::Error::other(format!(
                "the log directory is not empty: it contains {}; set log.dirs to an empty directory",
                name.display()
            )));
        }
    }
    Ok(())
}

fn create_parents(root: &Path, path: &Path) -> io::Result<()> {
    let Some(dir) = path.parent().filter(|dir| !dir.exists()) else {
        return Ok(());
    };
    create_parents(root, dir)?;
    private::create_dir(dir)?;
    set_owner(root, &fs::File::open(dir)?)?;
    sync(dir.parent().unwrap_or(root))
}
