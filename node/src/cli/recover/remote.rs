//! `seedlog recover --from-remote`: builds the log directory of a new cluster's first node from the object store.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use seedlog_core::{
    broker::{BrokerConfig, Listener},
    ids::NodeId,
    recover::{FileChange, RemoteBackup},
};
use seedlog_server::remote::ObjectStore;

use super::{RecoverArgs, apply, failure, set_owner, sync};
use crate::{
    Clock,
    cli::output::{print, print_error},
    config::NodeConfig,
    files::{DirLock, private},
    sys,
};

const NO_STORE: &str =
    "--from-remote needs remote.log.storage.system.enable=true and seedlog.remote.storage.url";

pub(super) fn recover(args: &RecoverArgs, node: &NodeConfig) -> io::Result<()> {
    for note in &node.notes {
        print_error(format_args!("warning: {note}"));
    }
    let (config, now) = (unbound_config(node), || Clock::start().now().wall);
    let store = ObjectStore::from_properties(&config.properties).map_err(io::Error::other)?;
    let store = store.ok_or_else(|| io::Error::other(NO_STORE))?;
    let mut perform = |ops| store.perform_all(ops);
    let backup = RemoteBackup::read(args.cluster_id.as_deref(), now(), &mut perform)
        .map_err(io::Error::other)?;
    backup.report(now()).iter().try_for_each(print)?;
    let root = node
        .log_dirs
        .first()
        .expect("a valid config has a log directory");
    if !args.accept_data_loss {
        return print(format_args!(
            "Nothing was changed. To restore into {}, repeat this command with --accept-data-loss.",
            root.display()
        ));
    }
    let mut unsynced = Vec::new();
    let _lock = DirLock::take(root, &mut unsynced).map_err(io::Error::other)?;
    check_empty(root, store_directory(&config).as_deref())
        .and_then(|()| unsynced.iter().try_for_each(|dir| sync(dir)))
        .map_err(|error| failure(root, error))?;
    print("Copying the objects for the new cluster. The old cluster's objects are not changed.")?;
    let brokers: Option<Vec<NodeId>> = args
        .brokers
        .as_ref()
        .map(|ids| ids.iter().copied().map(NodeId).collect());
    let plan = backup
        .restore(
            &config,
            brokers.as_deref(),
            sys::random()?,
            now(),
            &mut perform,
        )
        .map_err(io::Error::other)?;
    plan.report().iter().try_for_each(print)?;
    for change in plan.changes() {
        if let FileChange::Replace(path, _) = change {
            let path = root.join(path.relative());
            create_parents(root, &path).map_err(|error| failure(&path, error))?;
        }
    }
    apply(root, &plan)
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
        if name != ".lock" && name != "lost+found" && !holds_store {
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
