//! The source's leader epochs in a log that was a mirror.

use super::host::{Host, batch, fresh, small_config};
use crate::{
    ids::Epoch,
    log::{AppendBatch, mirroring::MirrorHistory},
};

#[test]
fn last_epoch_of_the_source_ends_at_the_cutover_also_after_local_writes() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    host.append(&batch(1)).unwrap();
    let cutover = host.log.end();
    let history = MirrorHistory {
        first_epoch: Epoch(1),
        cutover_epoch: Epoch(2),
        cutover_offset: Some(cutover),
        start: 0,
        source_epochs: vec![(Epoch(0), 0)],
    };
    host.with(|log, cx| log.set_mirror_history(cx, history));
    let local = AppendBatch::split(&batch(2)).unwrap();
    host.with(|log, cx| log.append(cx, local, Epoch(2)))
        .unwrap();
    assert_eq!(
        host.log.source_epoch_end(Epoch(0)),
        Some((Epoch(0), cutover))
    );
}
