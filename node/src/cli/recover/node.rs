//! `seedlog recover --force-quorum` and `--restored`: prints the core's plan for a stopped node, and applies it.

use std::{collections::BTreeMap, io, path::Path};

use seedlog_core::{
    ids::NodeId,
    logdir::files::{self, MetaProperties},
    recover::{FileChange, StoppedNode},
    storage::{FaultKind, StorageFault},
};

use super::{NOT_A_LOG_DIR, RecoverArgs, failure, read, remove, replace, scan};
use crate::{Clock, cli::output::print, files::DirLock, sys};

pub(super) fn recover(args: &RecoverArgs) -> io::Result<()> {
    let root = &args.log_dir;
    let meta_path = root.join(files::META_PROPERTIES);
    if !meta_path
        .try_exists()
        .map_err(|error| failure(&meta_path, error))?
    {
        return Err(failure(root, NOT_A_LOG_DIR));
    }
    let may_change = args.accept_data_loss || args.restored;
    let lock = may_change.then(|| DirLock::take(root, &mut Vec::new()));
    let _lock = lock.transpose().map_err(io::Error::other)?;
    let meta = MetaProperties::parse(&read(&meta_path)?.unwrap_or_default());
    let node = read_node(root, meta.map_err(|error| failure(root, error))?)?;
    let plan = if args.restored {
        node.admit_restored(sys::random()?)
    } else {
        let survivors = args.survivors.as_ref();
        let survivors: Option<Vec<NodeId>> =
            survivors.map(|ids| ids.iter().copied().map(NodeId).collect());
        node.force_quorum(survivors.as_deref())
    };
    let plan = plan.map_err(|error| failure(root, error))?;
    plan.report().iter().try_for_each(print)?;
    if plan.loses_data() && !args.accept_data_loss {
        return print(
            "Nothing was changed. To recover, stop the node and repeat this command with --accept-data-loss.",
        );
    }
    for change in plan.changes() {
        match change {
            FileChange::Replace(path, content) => replace(root, path.relative(), content)?,
            FileChange::Remove(path) => remove(root, path.relative())?,
        }
    }
    print(plan.next_step())
}

fn read_node(root: &Path, meta: MetaProperties) -> io::Result<StoppedNode> {
    let mut open = BTreeMap::new();
    let mut perform = |op| {
        scan::perform(root, &mut open, op).map_err(|error| StorageFault {
            kind: match error.kind() {
                io::ErrorKind::NotFound => FaultKind::NotFound,
                io::ErrorKind::PermissionDenied => FaultKind::Denied,
                _ => FaultKind::Io,
            },
            os_code: error.raw_os_error().unwrap_or(0),
        })
    };
    StoppedNode::read(meta, Clock::start().now(), &mut perform)
        .map_err(|error| failure(root, error))
}
