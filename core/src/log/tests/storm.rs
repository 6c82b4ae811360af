//! Random operations, faults and crashes across many restarts of one log, checked against a reference model.

use std::collections::BTreeSet;

use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::StartReason,
    ids::{Epoch, Offset},
    log::{
        AppendBatch, AppendError, LogEvent, LookupTarget, OpenHint, ReadRequest,
        scan::BatchMetadata,
    },
    storage::{FaultKind, FileOp},
    time::Timestamp,
};

use super::{
    disk::{Disk, Draw, Keep},
    host::{Host, TOPIC_ID, batch_of, fresh},
    layout::check_layout,
};

#[derive(Clone, Debug, Default)]
struct Model {
    /// The base offset, next offset and stored bytes of each batch.
    batches: Vec<(Offset, Offset, Vec<u8>)>,
    /// Every batch ever appended. A crash may restore truncated batches if the truncation was not durable.
    all_appended: BTreeSet<Vec<u8>>,
    start: Offset,
    flushed: Offset,
    checkpoint: Offset,
    epoch: i32,
}

impl Model {
    fn truncate(&mut self, end: Offset) {
        self.batches.retain(|(_, next, _)| *next <= end);
        self.flushed = self.flushed.min(end);
        self.checkpoint = self.checkpoint.min(end);
    }

    fn bytes(&self, start: Offset, end: Offset) -> Vec<u8> {
        self.batches
            .iter()
            .filter(|(_, next, _)| *next > start && *next <= end)
            .flat_map(|(.., bytes)| bytes.clone())
            .collect()
    }
}

fn needs_space(op: &FileOp) -> bool {
    matches!(op, FileOp::Write { .. } | FileOp::Open { create: true, .. })
}

struct Harness {
    rng: Draw,
    host: Host,
    model: Model,
    config: LogConfig,
    context: String,
}

impl Harness {
    fn new(seed: u64) -> Self {
        let mut rng = Draw(seed * 2_654_435_761 + 1);
        let config = LogConfig {
            segment_bytes: [300, 700, 2000][usize::try_from(rng.below(3)).unwrap()],
            index_interval_bytes: [1, 100, 500][usize::try_from(rng.below(3)).unwrap()],
            segment_index_bytes: [24, 1 << 20][usize::try_from(rng.below(2)).unwrap()],
            file_delete_delay_ms: 10,
            ..LogConfig::default()
        };
        let mut host = Host::opened(Disk::new(), config.clone(), fresh());
        host.order = Some(Draw(rng.next() | 1));
        Self {
            host,
            model: Model {
                epoch: 1,
                ..Model::default()
            },
            config,
            rng,
            context: format!("seed {seed}"),
        }
    }

    /// Applies the log's new events to the model, and checks the offsets.
    fn apply_events(&mut self) {
        for event in std::mem::take(&mut self.host.events) {
            match event {
                LogEvent::AppendFailed { from, .. } => self.model.truncate(from),
                LogEvent::Offline { file, at, reason } => {
                    panic!("{}: offline at {file} {at:?}: {reason}", self.context)
                }
                LogEvent::StartMoved { start, .. } => self.model.start = start,
                _ => {}
            }
        }
        let end = self
            .model
            .batches
            .last()
            .map_or(self.model.start, |last| last.1);
        if self.host.log.is_open() {
            self.model.flushed = self.model.flushed.max(self.host.log.flushed_end());
            assert_eq!(
                self.host.log.end(),
                end.max(self.host.log.start()),
                "{}",
                self.context
            );
            let log = &self.host.log;
            assert!(log.flushed_end() <= log.written_end() && log.written_end() <= log.end());
            assert!(
                log.recovery_point() <= log.flushed_end(),
                "{}",
                self.context
            );
        }
    }

    fn append(&mut self) {
        let at = self.rng.next() & 0xffff;
        let timestamps: Vec<i64> = (0..=self.rng.below(3))
            .map(|_| i64::try_from(self.rng.below(400)).unwrap())
            .collect();
        let bytes = batch_of(
            &timestamps,
            i64::try_from(at).unwrap(),
            CompressionType::None,
        );
        let batch = AppendBatch::split(&bytes).unwrap();
        let epoch = Epoch(self.model.epoch);
        match self.host.with(|log, cx| log.append(cx, batch, epoch)) {
            Ok(appended) => {
                let mut stored = bytes.to_vec();
                stored[..8].copy_from_slice(&appended.base_offset.to_be_bytes());
                stored[12..16].copy_from_slice(&epoch.0.to_be_bytes());
                let next = appended.last_offset + 1;
                self.model.all_appended.insert(stored.clone());
                self.model
                    .batches
                    .push((appended.base_offset, next, stored));
            }
            Err(error) => assert_eq!(error, AppendError::NotOpen, "{}", self.context),
        }
    }

    fn some_steps(&mut self) {
        self.host.budget = self.rng.below(12);
        self.host.run();
        self.host.budget = u64::MAX;
        self.apply_events();
    }

    fn run(&mut self) {
        self.host.run();
        self.apply_events();
    }

    fn read(&mut self) {
        self.run();
        let (start, end) = (self.host.log.start(), self.host.log.written_end());
        if start >= end {
            return;
        }
        let span = u64::try_from(end - start).unwrap();
        let offset = start + i64::try_from(self.rng.below(span)).unwrap();
        let request = ReadRequest {
            max_bytes: u32::try_from(self.rng.below(900)).unwrap(),
            ..self.host.request(offset)
        };
        let slice = self.host.read(request).unwrap();
        let bytes = self.host.bytes(&slice);
        assert!(slice.base_offset <= offset && slice.next_offset > offset);
        let expected = self.model.bytes(slice.base_offset, slice.next_offset);
        assert_eq!(bytes, expected, "{}", self.context);
        let time = i64::try_from(self.rng.below(400)).unwrap();
        let found = self.host.lookup(LookupTarget::Timestamp(time)).unwrap();
        assert!(found.is_none_or(|found| found.timestamp >= time && found.offset >= start));
        self.apply_events();
    }

    fn truncate(&mut self) {
        self.run();
        let (start, end) = (self.host.log.start(), self.host.log.end());
        if !self.host.log.is_open() || start >= end {
            return;
        }
        let bases: Vec<Offset> = self.model.batches.iter().map(|batch| batch.0).collect();
        let max = u64::try_from(bases.len()).unwrap();
        let offset = bases[usize::try_from(self.rng.below(max)).unwrap()];
        if offset < start {
            return;
        }
        // The host lowers its checkpoint durably first.
        self.model.checkpoint = self.model.checkpoint.min(offset);
        self.host.with(|log, cx| log.truncate_to(cx, offset));
        self.model.truncate(offset);
        self.some_steps();
        if self.rng.below(2) == 0 {
            self.run();
        }
    }

    fn full_disk(&mut self) {
        self.host.fail = Some((needs_space, FaultKind::NoSpace));
        for _ in 0..self.rng.below(4) {
            self.append();
        }
        self.some_steps();
        self.run();
        self.host.fail = None;
        self.run();
    }

    fn checkpoint(&mut self) {
        self.host.with(|log, cx| log.write_indexes(cx));
        self.some_steps();
        self.host.flush();
        self.some_steps();
        if self.host.log.is_open() {
            self.model.checkpoint = self.model.checkpoint.max(self.host.log.recovery_point());
        }
    }

    fn random_step(&mut self) {
        match self.rng.below(24) {
            0..=8 => self.append(),
            9..=11 => self.some_steps(),
            12..=14 => self.host.flush(),
            15 => self.checkpoint(),
            16 => self.read(),
            17 => self.full_disk(),
            18 => {
                self.run();
                let to = self.host.log.start() + i64::try_from(self.rng.below(8)).unwrap();
                let to = to.min(self.host.log.flushed_end());
                self.host
                    .with(|log, cx| log.delete_before(cx, to, StartReason::DeleteRecords));
                self.apply_events();
            }
            19 => {
                self.model.epoch += 1;
                let epoch = Epoch(self.model.epoch);
                self.host.with(|log, cx| log.assign_epoch(cx, epoch));
            }
            20 => self.truncate(),
            21 => {
                self.host.now.instant = self.host.now.instant.plus_millis(6);
                self.host.with(|log, cx| log.on_timeout(cx));
            }
            22 if self.rng.below(3) == 0 => self.reopen_cleanly(),
            _ => self.crash(),
        }
        self.apply_events();
    }

    fn reopen_cleanly(&mut self) {
        self.run();
        if !self.host.log.is_open() {
            return;
        }
        let host = std::mem::replace(&mut self.host, Host::new(self.config.clone(), fresh()));
        let (disk, hint) = host.stop();
        self.model.checkpoint = hint.recovery_point;
        self.model.flushed = hint.recovery_point;
        self.reopen(disk, hint);
    }

    fn crash(&mut self) {
        if self.rng.below(3) > 0 {
            return;
        }
        self.apply_events();
        let keep = match self.rng.below(4) {
            0 => Keep::All,
            1 => Keep::None,
            _ => Keep::Some(self.rng.next()),
        };
        let mut disk = self.host.disk.clone();
        disk.crash(keep);
        let hint = OpenHint {
            log_start: self.model.start,
            recovery_point: self.model.checkpoint,
            synced: self.model.flushed,
            clean: false,
            fresh: Some(TOPIC_ID),
            shared_name: false,
        };
        self.reopen(disk, hint);
    }

    /// Flushed batches must be identical, and later ones must have been appended at some point. The model then adopts
    /// the recovered log.
    fn compare(&mut self, end: Offset) {
        let all = self.host.read_all().unwrap();
        let mut found = Vec::new();
        let mut at = 0;
        while at < all.len() {
            let header = BatchMetadata::read(&all[at..]).unwrap();
            let size = usize::try_from(header.size).unwrap();
            let bytes = all[at..at + size].to_vec();
            let is_known = self.model.all_appended.contains(&bytes);
            assert!(is_known, "{}: {header:?} was never appended", self.context);
            found.push((header.base, header.next(), bytes));
            at += size;
        }
        let start = self.host.log.start();
        let durable = |batches: &[(Offset, Offset, Vec<u8>)], flushed: Offset| {
            batches
                .iter()
                .filter(|(_, next, _)| *next > start && *next <= flushed)
                .cloned()
                .collect::<Vec<_>>()
        };
        let flushed = self.model.flushed;
        assert_eq!(
            durable(&found, flushed),
            durable(&self.model.batches, flushed),
            "{}",
            self.context
        );
        self.model.batches = found;
        self.model.truncate(end);
    }

    fn reopen(&mut self, disk: Disk, hint: OpenHint) {
        self.host = Host::on(disk, self.config.clone(), hint);
        self.host.now.wall = Timestamp::from_millis(1000);
        self.host.order = Some(Draw(self.rng.next() | 1));
        self.host.open();
        self.host.run();
        assert!(
            self.host.log.is_open(),
            "{} {hint:?}: {:?}",
            self.context,
            self.host.events
        );
        let end = self.host.log.end();
        assert!(
            end >= self.model.flushed,
            "{}: lost {end} of {:?}",
            self.context,
            self.model.flushed
        );
        self.compare(end);
        self.apply_events();
    }
}

#[test]
fn log_matches_the_model_under_random_faults() {
    for seed in 1..=150 {
        let mut harness = Harness::new(seed);
        for at in 0..160 {
            harness.context = format!("seed {seed} step {at}");
            harness.random_step();
        }
        harness.run();
        harness.host.flush_all();
        harness.apply_events();
        check_layout(&harness.host, &harness.context);
        let end = harness.host.log.end();
        let all = harness.host.read_all().unwrap();
        assert_eq!(all, harness.model.bytes(harness.host.log.start(), end));
    }
}
