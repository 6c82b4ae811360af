//! What a crash makes of the checkpoint of high watermarks.

use super::tests::{Disk, Host};

const CHECKPOINT: &str = "replication-offset-checkpoint";
const LOG: &str = "orders-0/00000000000000000000.log";

/// Returns what the checkpoint says of the topic's one partition.
fn saved(disk: &Disk) -> Option<i64> {
    let text = std::str::from_utf8(disk.files.get(CHECKPOINT)?).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("orders 0 "));
    line.map(|offset| offset.parse().unwrap())
}

/// Otherwise the next crash would have all that was written since taken for committed, up to where the old log ended. A log that an
/// unclean election cut short waits in the same way.
/// Regression test for a bug found by cluster swarm seed 0x356.
#[test]
fn log_that_lost_its_tail_goes_on_when_its_old_high_watermark_is_gone_from_the_disk() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create_with("orders", &[("flush.messages", "1000")]);
    let mut ends = Vec::new();
    for at in 0..6 {
        assert_eq!(host.produce("orders", 1, &["a"]), (0, at));
        ends.push(host.disk().files[LOG].len());
    }
    host.wait(6_000);
    assert_eq!(saved(host.disk()), Some(6));

    let mut disk = host.kill();
    disk.files.get_mut(LOG).unwrap().truncate(ends[1]);
    let mut host = Host::start(disk, 2, &[]);
    assert_eq!(host.produce("orders", 1, &["b"]), (0, 2));
    assert_eq!(saved(host.disk()), Some(2), "what was left of the old log");
}
