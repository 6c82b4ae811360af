//! The scrubber detects any corruption of a segment, and never reports the log's own changes.

use super::{
    compaction::{DAY_MS, clean, compacted, fill, half_cleaned, wait},
    disk::Draw,
    host::{Host, dir},
};
use crate::{
    event::{OfflineReason, StartReason},
    log::ScrubStep,
    storage::{FaultKind, FileOp},
};

/// Smaller than a batch.
const CHUNK_BYTES: u32 = 90;

/// Returns the last step of a round, and the bytes read.
fn scrub(host: &mut Host, chunk_bytes: u32) -> (ScrubStep, u64) {
    let mut total = 0;
    loop {
        match host.with(|log, cx| log.scrub(cx, chunk_bytes)) {
            ScrubStep::Read(bytes) => total += u64::from(bytes),
            last => return (last, total),
        }
        host.run();
    }
}

#[test]
fn intact_log_is_read_once_and_leaves_no_file_open() {
    let (disk, hint) = half_cleaned().stop();
    let mut host = Host::opened(disk, compacted(), hint);
    let open = host.disk.open_files();
    assert_eq!(
        scrub(&mut host, 1 << 20),
        (ScrubStep::Done, host.log.size_bytes())
    );
    assert_eq!(scrub(&mut host, CHUNK_BYTES).0, ScrubStep::Done);
    assert_eq!(host.disk.open_files(), open);
}

#[test]
fn flipped_truncated_or_removed_segment_of_an_open_log_is_found() {
    let segments = half_cleaned().files();
    let segments = segments
        .iter()
        .filter(|(name, bytes)| name.ends_with(".log") && !bytes.is_empty());
    for (name, bytes) in segments {
        let mut flipped = bytes.clone();
        *flipped.last_mut().unwrap() ^= 1;
        for (content, reason) in [
            (Some(flipped), OfflineReason::Corrupt),
            (
                Some(bytes[..bytes.len() - 1].to_vec()),
                OfflineReason::Missing,
            ),
            (None, OfflineReason::Missing),
        ] {
            let mut host = half_cleaned();
            host.disk.overwrite(&dir().join(name), content);
            let (ScrubStep::Found(finding), _) = scrub(&mut host, CHUNK_BYTES) else {
                panic!("{name} passed although {reason}");
            };
            assert_eq!((finding.file.name(), finding.reason), (&**name, reason));
            assert!(host.log.is_open());
            if reason == OfflineReason::Corrupt {
                assert!(host.read_all().is_err(), "{name} is served unverified");
            }
        }
    }
}

#[test]
fn segment_that_went_missing_before_the_start_or_cannot_be_read_is_found() {
    let host = half_cleaned();
    let second = host.log.probe().segments[1].0;
    let (mut disk, hint) = host.stop();
    disk.overwrite(&dir().join(&format!("{second:020}.log")), None);
    let mut host = Host::opened(disk, compacted(), hint);
    let reason = |host: &mut Host| match scrub(host, CHUNK_BYTES).0 {
        ScrubStep::Found(finding) => finding.reason,
        step => panic!("{step:?}"),
    };
    assert_eq!(reason(&mut host), OfflineReason::Missing);
    host.fail = Some((|op| matches!(op, FileOp::Open { .. }), FaultKind::Denied));
    assert!(matches!(reason(&mut host), OfflineReason::Fault(_)));
}

#[test]
fn appends_compaction_deletion_and_truncation_at_any_step_cause_no_finding() {
    let changes: [fn(&mut Host); 4] = [
        |host| fill(host, 3, 5),
        |host| {
            wait(host, DAY_MS);
            clean(host);
        },
        |host| host.with(|log, cx| log.delete_before(cx, 60, StartReason::DeleteRecords)),
        |host| host.with(|log, cx| log.truncate_to(cx, 57)),
    ];
    let (disk, hint) = half_cleaned().stop();
    for change in changes {
        for steps in 0..40 {
            let mut host = Host::opened(disk.clone(), compacted(), hint);
            host.order = Some(Draw(steps + 1));
            for _ in 0..=steps {
                host.run();
                host.with(|log, cx| log.scrub(cx, CHUNK_BYTES));
            }
            change(&mut host);
            host.flush_all();
            assert_eq!(scrub(&mut host, CHUNK_BYTES).0, ScrubStep::Done, "{steps}");
        }
    }
}
