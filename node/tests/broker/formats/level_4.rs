//! The state that archives hold from level 4 on: a removal offset, `unflushed-topics`, and the elections of a forced quorum.

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord, Records};

use super::*;

const TABLE: &str = "table";
/// A header and two entries.
const CLEANER_CHECKPOINT_BYTES: u64 = 10 + 2 * 20;

/// Leaves the record at offset 2 behind a removed tombstone.
pub(super) fn populate(address: SocketAddr, brokers: i16) {
    let mut admin = Connection::to(address);
    admin.configure_brokers("log.cleaner.backoff.ms", "200");
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "100"),
        ("delete.retention.ms", "1"),
        ("flush.messages", "1000"),
    ];
    assert_eq!(
        admin
            .create_replicated(TABLE, (1, brokers), &configs)
            .unwrap(),
        0
    );
    for (key, value) in [("a", Some("1")), ("a", None), ("b", Some("2"))] {
        let mut batch = BatchBuilder::new(Compression::None);
        let record = NewRecord {
            timestamp: TIME,
            key: Some(key.as_bytes()),
            value: value.map(str::as_bytes),
            headers: &[],
        };
        batch.append(&record).unwrap();
        let batches = [(0, batch.build().unwrap().to_vec())];
        let produced = leader_of(TABLE, address, 0).produce(TABLE, -1, &batches);
        assert_eq!(produced.unwrap()[0].error, 0);
    }
    eventually("the tombstone to go", || {
        (offsets(address) == [2]).then_some(())
    });
}

/// Restarts a single broker through a forced quorum.
pub(super) fn force_quorum(site: &Site, process: Process) -> Process {
    process.kill();
    let mut command = Command::new(paths::binary());
    command.args([
        "recover",
        "--force-quorum",
        "--accept-data-loss",
        "--log-dir",
    ]);
    run(command.arg(site.log_dir()).stdout(Stdio::null()), "");
    site.start()
}

fn offsets(address: SocketAddr) -> Vec<i64> {
    let mut offsets = Vec::new();
    for batch in leader_of(TABLE, address, 0)
        .read_after_start(TABLE, 0, 0)
        .unwrap()
    {
        let records = Records::open(&batch.bytes, 1 << 20).unwrap();
        offsets.extend(records.iter().map(|record| record.unwrap().offset));
    }
    offsets
}

pub(super) fn verify(address: SocketAddr, dir: &Path, brokers: i16) {
    assert_eq!(offsets(address), [2]);
    if brokers == 1 {
        assert!(
            features::producer_id(address) >= 1 << 32,
            "ids stay skipped"
        );
        let checkpoint = fs::metadata(dir.join("data/table-0/cleaner-checkpoint"));
        assert_eq!(checkpoint.unwrap().len(), CLEANER_CHECKPOINT_BYTES);
    } else {
        assert!(dir.join("data/broker-1/unflushed-topics").exists());
    }
}
