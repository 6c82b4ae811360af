//! Tests which directories a replica starts on, discards or rejects.

use super::{Make, Replica, config, first_entries, position, snapshot_file, snapshot_id};
use crate::{
    event::Event,
    ids::{Epoch, NodeId, Offset},
    log::tests::disk::Keep,
    logdir::BootstrapDenial,
    raft::{
        FetchOutcome, Raft, RaftEvent, SnapshotId, quorum_state::ElectionState,
        tests::host::DIRECTORY,
    },
    storage::FaultKind,
};

type Change = fn(&mut Replica);

impl Replica {
    pub(super) fn put(&mut self, name: &str, content: &[u8]) {
        self.disk.put(&format!("{DIRECTORY}/{name}"), content);
    }

    pub(super) fn remove(&mut self, suffix: &str) {
        for path in self.files(suffix) {
            self.disk.remove(&path);
        }
    }

    fn put_snapshot(&mut self, id: SnapshotId, voters: &[i32]) {
        self.put(&id.file_name(), &snapshot_file(id, voters, &["state"]));
    }

    fn put_epoch(&mut self, epoch: i32) {
        let state = ElectionState {
            epoch: Epoch(epoch),
            ..ElectionState::default()
        };
        self.put("quorum-state", state.encode().as_bytes());
    }

    fn put_flushed_offset(&mut self, offset: Offset) {
        let offset = offset.to_be_bytes();
        let crc = crc32c::crc32c(&offset).to_be_bytes();
        self.put("synced-mark", &[&offset[..], &crc].concat());
    }

    fn corrupt_last_record(&mut self) {
        let path = self.files(".log").pop().unwrap();
        self.disk
            .tamper(&path, |bytes| *bytes.last_mut().unwrap() ^= 1);
    }

    /// Returns a sole voter that was killed with its first entries on disk, but before it had committed them.
    fn interrupted() -> Self {
        let mut replica = Self::new(config(&[1]));
        replica.hold("sync quorum-state");
        let mut replica = replica.start().kill();
        replica.put("quorum-state", b"torn");
        replica
    }

    /// Returns a stopped follower whose log starts at an installed snapshot, and has one record behind it.
    fn installed() -> Self {
        let (mut replica, id) = (Self::follower(), snapshot_id(1, 20));
        replica.serve_snapshot(id, snapshot_file(id, &[1, 2, 3], &[]));
        replica.serve_record(20);
        replica.kill()
    }

    /// Returns a stopped follower that has only an installed snapshot, which ends at offset 20.
    fn without_segments() -> Self {
        let (mut replica, id) = (Self::follower(), snapshot_id(1, 20));
        replica.serve_snapshot(id, snapshot_file(id, &[1, 2, 3], &[]));
        assert_eq!(replica.files(".log"), [""; 0]);
        replica.kill()
    }
}

#[test]
fn failed_operation_of_a_start_is_fatal_and_is_not_taken_for_corruption() {
    let with_files = || {
        let mut replica = Replica::installed();
        replica.put(&snapshot_id(1, 9).partial_file_name(), b"");
        replica
    };
    let cases: [(Make, &[&str]); 3] = [
        (
            || Replica::new(config(&[1])),
            &["list", "create", "sync root", "open synced-mark"],
        ),
        (Replica::interrupted, &["remove directory", "sync root"]),
        (
            with_files,
            &[
                "read quorum-state",
                "read synced-mark",
                "read checkpoint",
                "read log",
                "remove part",
            ],
        ),
    ];
    for (make, operations) in cases {
        for &operation in operations {
            let mut replica = make();
            replica.failing = Some((operation, FaultKind::Io));
            let replica = replica.start();
            assert_ne!(replica.fatal(), "", "{operation}");
            assert!(!replica.raft.is_corrupt(), "{operation}");
        }
    }
}

#[test]
fn corrupt_directory_is_distinguished_from_a_foreign_one() {
    let cases: [(Change, &str, bool); 7] = [
        (|it| it.put("quorum-state", b"torn"), "is corrupt", true),
        (|it| it.remove("quorum-state"), "is missing", true),
        (
            |it| it.put_epoch(0),
            "00000000000000000020.log is corrupt",
            true,
        ),
        (|it| it.remove(".checkpoint"), "are missing", true),
        (Replica::corrupt_last_record, " at byte ", true),
        (
            |it| it.put("quorum-state", b"{\"data_version\":1}"),
            "Apache Kafka",
            false,
        ),
        (
            |it| it.raft.config.is_new_identity = true,
            "meta.properties",
            false,
        ),
    ];
    for (change, words, is_corrupt) in cases {
        let mut replica = Replica::installed();
        change(&mut replica);
        let replica = replica.start();
        replica.assert_fails(words);
        assert_eq!(replica.raft.is_corrupt(), is_corrupt, "{words}");
        assert_eq!(replica.files(".log").len(), 1, "{words}");
    }
}

#[test]
fn directory_with_any_sign_of_use_is_never_discarded() {
    let signs: [Change; 6] = [
        |it| it.raft.config.recovery_point = 1,
        |it| it.raft.config.clean = true,
        |it| it.raft.peers.cluster_data = Some("orders-0".into()),
        |it| it.put_snapshot(snapshot_id(1, 5), &[1]),
        |it| it.raft.peers.witnesses = vec![NodeId(-2)],
        |it| it.put("quorum-state", b"{\"data_version\":1}"),
    ];
    for (case, sign) in signs.into_iter().enumerate() {
        let mut replica = Replica::interrupted();
        sign(&mut replica);
        let replica = replica.start();
        replica.assert_fails("quorum-state");
        assert!(
            !replica.performed.contains(&"remove directory".into()),
            "{case}"
        );
    }
}

#[test]
fn interrupted_bootstrap_is_discarded_only_if_it_has_no_intact_vote() {
    let cases: [(Change, bool); 4] = [
        (|_| (), true),
        (|it| it.remove("quorum-state"), true),
        (|it| it.put_epoch(1), false),
        (|it| it.remove(""), false),
    ];
    for (change, is_discarded) in cases {
        let mut replica = Replica::interrupted();
        change(&mut replica);
        let replica = replica.start();
        assert!(replica.raft.is_leader(), "{}", replica.fatal());
        let steps = replica
            .performed
            .iter()
            .filter(|it| !it.starts_with("close"));
        let steps = Vec::from_iter(steps.map(String::as_str)).join(", ");
        let removal = "remove directory, sync root, create directory";
        assert_eq!(steps.contains(removal), is_discarded, "{steps}");
    }
}

#[test]
fn bootstrap_commits_once_its_vote_directory_and_records_are_durable() {
    for held in ["sync root", "sync quorum-state", "sync log"] {
        let mut replica = Replica::new(config(&[1]));
        replica.hold(held);
        let mut replica = replica.start();
        assert_eq!((replica.log_end(), replica.raft.high_watermark()), (5, 0));
        assert!(!replica.performed.contains(&"write synced-mark".into()));
        assert!(!replica.raft.is_leader(), "{held}");
        replica.release();
        assert_eq!(replica.raft.high_watermark(), 5, "{held}");
        assert!(replica.performed.contains(&"write synced-mark".into()));
        assert!(!replica.events.contains(&RaftEvent::Bootstrapping));
    }
}

#[test]
fn sole_voter_without_bootstrap_records_may_append_during_its_bootstrap() {
    let mut replica = Replica::new(config(&[1]));
    replica.raft.config.bootstrap_records.clear();
    replica.hold("sync root");
    let mut replica = replica.start();
    assert!(replica.raft.is_leader() && !replica.raft.may_change_voters());
    replica.release();

    let mut replica = replica.kill();
    replica.hold("write log");
    let mut replica = replica.start();
    assert!(!replica.raft.is_leader());
    replica.release();
    assert_eq!(replica.raft.high_watermark(), 4);
}

#[test]
fn empty_log_is_rejected_on_a_configured_voter_with_other_data() {
    let directories: [Make; 3] = [
        || Replica::new(config(&[1, 2, 3])),
        || Replica::empty().kill(),
        || {
            let mut replica = Replica::empty().kill();
            replica.remove("synced-mark");
            replica
        },
    ];
    for (case, make) in directories.into_iter().enumerate() {
        for (was_reset, voters) in [(false, [1, 2]), (true, [1, 2]), (false, [2, 3])] {
            let mut replica = make();
            replica.raft.config.voters = config(&voters).voters;
            replica.raft.peers.cluster_data = Some("orders-0".into());
            replica.raft.peers.was_reset = was_reset;
            let replica = replica.start();
            let is_rejected = !was_reset && voters[0] == 1;
            assert_eq!(replica.fatal().contains("orders-0 shows"), is_rejected);
            assert!(!is_rejected || case == 1 || replica.performed == ["list"]);
        }
    }
}

#[test]
fn log_or_snapshot_explains_the_other_data_of_a_voter() {
    let only_snapshot = || {
        let mut replica = Replica::installed();
        for suffix in [".log", "index", "epoch-checkpoint"] {
            replica.remove(suffix);
        }
        replica
    };
    let cases: [Make; 2] = [|| Replica::follower().kill(), only_snapshot];
    for make in cases {
        let mut replica = make();
        replica.remove("synced-mark");
        replica.raft.peers.cluster_data = Some("orders-0".into());
        assert_eq!(replica.start().forget().role(), "Follower");
    }
    let mut replica = Replica::follower().kill();
    replica.remove(".log");
    replica.raft.peers.cluster_data = Some("orders-0".into());
    let replica = replica.start();
    assert!(replica.raft.is_corrupt(), "{}", replica.fatal());
}

#[test]
fn denied_bootstrap_is_fatal_only_on_a_sole_voter() {
    for (voters, is_fatal, is_denied) in [
        (&[1][..], true, true),
        (&[1, 2], false, true),
        (&[2], false, false),
    ] {
        let mut replica = Replica::new(config(voters));
        replica.raft.peers.bootstrap_denial = Some(BootstrapDenial::Unformatted("data".into()));
        let replica = replica.start();
        assert_eq!(replica.fatal().contains("is not formatted"), is_fatal);
        assert_eq!(replica.raft.bootstrap_denial().is_some(), is_denied);
    }
}

#[test]
fn non_voter_starts_only_if_it_has_peers() {
    for (voters, servers) in [
        (&[1][..], vec![]),
        (&[1], vec![NodeId(-2)]),
        (&[1, 2], vec![]),
    ] {
        let mut replica = Replica::observer().kill();
        let has_peers = voters.len() + servers.len() > 1;
        replica.raft.config.voters = config(voters).voters;
        replica.raft.peers.bootstrap_servers = servers;
        assert_eq!(replica.start().fatal().is_empty(), has_peers);
    }
}

#[test]
fn flushed_offset_overrules_the_brokers_checkpoint_except_after_a_clean_shutdown() {
    for (clean, has_flushed_offset) in [(false, true), (true, true), (false, false)] {
        let mut replica = Replica::follower();
        replica.serve_record(4);
        replica.serve(FetchOutcome::Diverging(position(1, 4)), 4);
        if !has_flushed_offset {
            replica.remove("synced-mark");
        }
        (
            replica.raft.config.clean,
            replica.raft.config.recovery_point,
        ) = (clean, 5);
        let fatal = replica.kill().start().fatal();
        assert_eq!(fatal.is_empty(), !clean && has_flushed_offset, "{fatal}");
    }
}

#[test]
fn vote_that_was_only_in_the_page_cache_is_made_durable_by_a_start() {
    let mut replica = Replica::follower();
    replica.hold("sync __cluster");
    replica.begin_epoch(3, 2);
    let mut replica = replica.kill().start();
    assert_eq!(replica.sent(), "Fetch 3");
    replica.disk.crash(Keep::None);
    assert_eq!(replica.kill().start().raft.epoch(), Epoch(2));
}

#[test]
fn start_ends_once_its_temporary_files_are_gone() {
    for fault in [None, Some(("remove part", FaultKind::NotFound))] {
        let mut replica = Replica::follower().kill();
        for offset in [3, 4] {
            replica.put(&snapshot_id(1, offset).partial_file_name(), b"");
        }
        replica.put("other.checkpoint.part", b"");
        replica.failing = fault;
        replica.hold("remove part");
        let mut replica = replica.start();
        replica.call(Raft::start);
        assert_eq!(replica.pending(), ["remove part"; 2]);
        assert_eq!((replica.raft.deadline(), &*replica.sent()), (None, ""));
        assert!(!replica.raft.take_voters_changed());
        replica.release();
        assert_eq!(replica.sent(), "Fetch 2");
    }
}

#[test]
fn snapshot_replaces_a_log_that_does_not_continue_it() {
    for (id, voters, end) in [
        (snapshot_id(1, 3), &[1, 2, 3][..], 4),
        (snapshot_id(1, 20), &[1, 2, 3], 20),
        (snapshot_id(1, 20), &[2], 20),
        (snapshot_id(2, 3), &[1, 2, 3], 3),
    ] {
        let mut replica = Replica::follower().kill();
        replica.put_epoch(2);
        replica.put_snapshot(snapshot_id(1, 2), voters);
        replica.put_snapshot(id, voters);
        let replica = replica.start().forget();
        assert_eq!(replica.raft.last_position(), position(id.epoch.0, end));
        assert_eq!(replica.raft.high_watermark(), id.end_offset);
        assert_eq!(
            replica.files(".checkpoint").len(),
            if end == 4 { 2 } else { 1 }
        );
    }
}

#[test]
fn snapshot_of_another_cluster_or_a_later_epoch_is_rejected() {
    for (id, record, words) in [
        (snapshot_id(1, 4), "cluster=other", "another cluster"),
        (snapshot_id(1, 20), "cluster=other", "another cluster"),
        (snapshot_id(2, 20), "state", "has epoch 1"),
    ] {
        let mut replica = Replica::follower().kill();
        replica.put(&id.file_name(), &snapshot_file(id, &[1, 2, 3], &[record]));
        replica.start().assert_fails(words);
    }
}

#[test]
fn sole_voter_accepts_a_snapshot_beyond_its_log_only_if_it_was_forced() {
    let mut replica = Replica::sole_voter().kill();
    replica.put_snapshot(snapshot_id(1 << 20, 20), &[1]);
    replica.start().assert_fails("before its snapshot at 20");

    let forced = snapshot_id(1 + (1 << 20), 20);
    let mut replica = Replica::follower().kill();
    replica.put_snapshot(forced, &[1]);
    let replica = replica.start().forget();
    assert_eq!(replica.raft.last_position(), position(2 + (1 << 20), 21));

    for (mut replica, voters) in [
        (replica.kill(), &[1][..]),
        (Replica::follower().kill(), &[1, 2]),
    ] {
        replica.put_epoch(1);
        replica.put_snapshot(forced, voters);
        replica.start().assert_fails("has epoch 1 but");
    }
}

#[test]
fn gap_between_the_snapshot_and_the_log_is_a_torn_tail_only_above_the_flushed_offset() {
    let cases: [(Change, &str); 5] = [
        (|_| (), ""),
        (|it| it.raft.config.clean = true, "are missing"),
        (|it| it.remove("synced-mark"), "are missing"),
        (
            |it| it.put_snapshot(snapshot_id(1, 10), &[1]),
            "latest snapshot ends at 10",
        ),
        (
            |it| it.put(&snapshot_id(1, 20).file_name(), b"torn"),
            "checkpoint is corrupt",
        ),
    ];
    for (change, words) in cases {
        let mut replica = Replica::installed();
        replica.remove(".checkpoint");
        replica.put_snapshot(snapshot_id(1, 10), &[1, 2, 3]);
        replica.put_flushed_offset(10);
        change(&mut replica);
        let replica = replica.start();
        replica.assert_fails(words);
        let is_replaced = replica.fatal().is_empty() && replica.log_end() == 10;
        assert_eq!(is_replaced, words.is_empty(), "{}", replica.fatal());
    }
}

#[test]
fn snapshots_below_the_log_start_are_removed() {
    let mut replica = Replica::installed();
    replica.put_snapshot(snapshot_id(1, 10), &[1, 2, 3]);
    assert_eq!(replica.start().forget().files(".checkpoint").len(), 1);
}

#[test]
fn corrupt_snapshots_are_reported_and_removed_once_a_new_one_is_durable() {
    let mut replica = Replica::sole_voter().kill();
    for id in [snapshot_id(1, 5), snapshot_id(2, 6)] {
        replica.put(&id.file_name(), b"torn");
    }
    let mut replica = replica.start();
    let is_notice = |it: &&RaftEvent| matches!(it, RaftEvent::Notice(Event::FileCorrupt { .. }));
    assert_eq!(replica.events.iter().filter(is_notice).count(), 2);
    assert_eq!(replica.files(".checkpoint").len(), 2);
    let name = replica.snapshot().file_name();
    assert_eq!(
        replica.files(".checkpoint"),
        [format!("{DIRECTORY}/{name}")]
    );
}

#[test]
fn log_without_a_voter_set_is_rejected() {
    let mut replica = Replica::empty().join();
    replica.serve_record(0);
    replica.kill().start().assert_fails("no voter set");
}

#[test]
fn failed_step_of_a_new_directory_is_the_last_operation() {
    let cases: [(Make, &str); 3] = [
        (|| Replica::new(config(&[1])), "create directory"),
        (Replica::interrupted, "remove directory"),
        (Replica::interrupted, "sync root"),
    ];
    for (make, operation) in cases {
        let mut replica = make();
        replica.failing = Some((operation, FaultKind::Io));
        let mut performed = replica.start().performed;
        assert_eq!(performed.pop().unwrap(), operation);
        assert!(!performed.iter().any(|it| it.starts_with("create")));
    }
}

#[test]
fn observer_sends_nothing_before_its_start_has_ended() {
    let mut replica = Replica::observer().kill();
    replica.put(&snapshot_id(1, 4).partial_file_name(), b"");
    replica.hold("remove part");
    assert_eq!(replica.start().sent(), "");
}

#[test]
fn ordinary_snapshot_at_the_log_end_leaves_the_epoch_alone() {
    let mut replica = Replica::sole_voter();
    replica.snapshot();
    replica.put_epoch(5);
    assert_eq!(replica.kill().start().raft.epoch(), Epoch(6));
}

#[test]
fn snapshot_replaces_a_log_that_is_empty_or_leaves_its_epoch_earlier() {
    let diverged = || {
        let mut replica = Replica::follower();
        replica.begin_epoch(3, 2);
        (0..2).for_each(|_| replica.serve_record(4));
        replica
    };
    let cases: [Make; 2] = [|| Replica::empty().join(), diverged];
    for make in cases {
        let mut replica = make().kill();
        replica.put_snapshot(snapshot_id(1, 5), &[1, 2, 3]);
        let replica = replica.start().forget();
        assert_eq!((replica.raft.probe().log_start, replica.log_end()), (5, 5));
    }
}

#[test]
fn observer_of_a_sole_voter_starts_no_bootstrap() {
    let mut replica = Replica::new(config(&[2]));
    replica.raft.config.is_new_identity = true;
    assert!(!replica.start().events.contains(&RaftEvent::Bootstrapping));
}

/// No CRC covers the epoch of a batch. A voter that believed a raised one could win an election without the committed records.
#[test]
fn batch_that_contradicts_the_epoch_checkpoint_is_fatal_with_peers() {
    for (voters, servers) in [
        (&[1, 2, 3][..], vec![]),
        (&[1], vec![NodeId(-2)]),
        (&[], vec![NodeId(-2)]),
    ] {
        let mut replica = Replica::follower().kill();
        replica.raft.config.voters = config(voters).voters;
        replica.raft.peers.bootstrap_servers = servers;
        replica.put_epoch(2);
        replica.put_flushed_offset(4);
        let path = replica.files(".log").pop().unwrap();
        let last_batch = first_entries(&[1, 2, 3])[0].len();
        replica.disk.tamper(&path, |bytes| {
            bytes[last_batch + 12..last_batch + 16].copy_from_slice(&2_i32.to_be_bytes());
        });

        let replica = replica.start();
        replica.assert_fails("fsynced data is corrupt");
        assert!(replica.raft.is_corrupt(), "{voters:?}");
    }
}

#[test]
fn sole_voter_rebuilds_an_epoch_checkpoint_that_contradicts_its_batches() {
    let mut replica = Replica::sole_voter().kill();
    replica.put_flushed_offset(5);
    replica.put("leader-epoch-checkpoint", b"0\n1\n2 0\n");

    let replica = replica.start();
    assert!(replica.raft.is_leader(), "{}", replica.fatal());
    assert_eq!(replica.raft.high_watermark(), 6);
    assert_eq!(replica.raft.log.end_of(Epoch(1)), Some((Epoch(1), 5)));
}

#[test]
fn snapshot_without_a_segment_suffices_only_if_it_reaches_the_flushed_offset() {
    let mut replica = Replica::without_segments();
    replica.put_flushed_offset(20);
    let replica = replica.start().forget();
    assert_eq!(replica.raft.last_position(), position(1, 20));
    assert_eq!(replica.raft.high_watermark(), 20);

    let mut replica = Replica::without_segments();
    replica.put_flushed_offset(21);
    let replica = replica.start();
    replica.assert_fails("00000000000000000020.log");
    assert!(replica.raft.is_corrupt());
}

#[test]
fn older_snapshot_stands_in_for_a_corrupt_one_only_if_segments_continue_it() {
    let mut replica = Replica::follower().kill();
    replica.put_snapshot(snapshot_id(1, 3), &[1, 2, 3]);
    replica.put(&snapshot_id(1, 4).file_name(), b"torn");
    let replica = replica.start().forget();
    assert_eq!(replica.raft.last_position(), position(1, 4));
    assert_eq!(replica.raft.high_watermark(), 3);

    let mut replica = Replica::without_segments();
    // An installation lowers the flushed offset, so only the snapshot's name shows how far the replica was.
    replica.put_flushed_offset(0);
    replica.put_snapshot(snapshot_id(1, 3), &[1, 2, 3]);
    replica.put(&snapshot_id(1, 20).file_name(), b"torn");
    replica
        .start()
        .assert_fails("no older snapshot reaches the log start offset 20");
}
