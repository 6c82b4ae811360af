//! `seedlog recover --force-quorum`, `--restored` and `--salvage-metadata`: prints the core's plan for a stopped node, and applies it.

use std::{io, path::Path};

use seedlog_core::{
    ids::NodeId,
    logdir::files::{self, MetaProperties},
    recover::{StoppedNode, salvage_metadata},
};
use seedlog_server::{Clock, files::DirLock, sys};

use super::{NOT_A_LOG_DIR, RecoverArgs, apply, failure, read, scan};
use crate::output::print;

pub(super) fn recover(args: &RecoverArgs, root: &Path) -> io::Result<()> {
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
    let (meta, now) = (
        meta.map_err(|error| failure(root, error))?,
        Clock::start().now(),
    );
    let perform = &mut scan::read_only(root);
    let plan = if args.salvage_metadata {
        salvage_metadata(meta, now, perform)
    } else if args.restored {
        let random = sys::random()?;
        StoppedNode::read(meta, now, perform).and_then(|node| node.admit_restored(random))
    } else {
        let survivors = args.survivors.as_ref();
        let survivors: Option<Vec<NodeId>> =
            survivors.map(|ids| ids.iter().copied().map(NodeId).collect());
        StoppedNode::read(meta, now, perform)
            .and_then(|node| node.force_quorum(survivors.as_deref()))
    };
    let plan = plan.map_err(|error| failure(root, error))?;
    plan.report().iter().try_for_each(print)?;
    if plan.loses_data() && !args.accept_data_loss {
        return print(
            "Nothing was changed. To recover, stop the node and repeat this command with --accept-data-loss.",
        );
    }
    apply(root, &plan)
}
