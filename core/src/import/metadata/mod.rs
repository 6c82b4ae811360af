//! Replays Kafka's metadata log, as its only voter would after a restart.

mod configs;
mod defaults;
mod format_step;
mod image;
mod records;

pub use self::format_step::format_step_settings;
pub(super) use self::records::State;
use self::records::{ABORT_TRANSACTION, BEGIN_TRANSACTION, END_TRANSACTION};
use super::{
    ImportError,
    disk::{Disk, Listing},
    kafka_files::QUORUM_STATE,
    segments::{self, DECOMPRESSED_BYTES_MAX, Segment},
};
use crate::{
    batch::{BatchHeader, Records},
    coordinator::{CorruptRecord, Decoded, Reader},
    ids::{NodeId, Offset},
    logdir::names::METADATA_LOG,
};

/// The key of the control record that lists the voters of a dynamic quorum (KIP-853).
const VOTERS_KEY: &[u8] = &[0, 0, 0, 6];

#[derive(Debug, Default)]
pub(super) struct Metadata {
    pub(super) state: State,
    /// The state before the open transaction. A restart aborts that.
    before_transaction: Option<State>,
    voter_count: usize,
    first_voter: Option<NodeId>,
    /// Kafka writes a record twice a second, so this is about when it stopped.
    pub(super) last_write_ms: i64,
}

impl Metadata {
    pub(super) fn read(disk: &mut dyn Disk, is_clean: bool) -> Result<Self, ImportError> {
        let listing = Listing::read(disk, METADATA_LOG)?;
        let mut metadata = Self::default();
        metadata.read_static_voters(&listing.content(disk, QUORUM_STATE)?);
        let mut next = metadata.read_snapshot(disk, &listing)?;

        let mut segments = segments::live(disk, &listing)?;
        let holds_next = segments.partition_point(|it| it.base <= next);
        segments.drain(..holds_next.saturating_sub(1));
        for (index, segment) in segments.iter().enumerate() {
            let valid = segment.read(disk, &mut |_, header, batch| {
                if header.base_offset() > next {
                    return Err(corrupt(&segment.path, format!("offset {next} is missing")));
                }
                if header.base_offset() == next {
                    metadata.state.now_ms = header.max_timestamp();
                    metadata.replay(&segment.path, header, batch, true)?;
                    next = header.next_offset().unwrap_or(Offset::MAX);
                }
                Ok(())
            })?;

            // The log is fsynced before each commit, so only its very end can be torn.
            let is_last = index + 1 == segments.len();
            if valid.len < segment.len
                && (is_clean || !is_last || segment.after(disk, valid, &[])?.is_some())
            {
                let what = format!("the batch at byte {} is invalid", valid.len);
                return Err(corrupt(&segment.path, what));
            }
        }

        if next == 0 {
            return Err(ImportError::new(format!(
                "{METADATA_LOG} is missing or empty; if Kafka's metadata.log.dir is another directory, move {METADATA_LOG} from there"
            )));
        }
        if let Some(state) = metadata.before_transaction.take() {
            metadata.state = state;
        }
        Ok(metadata)
    }

    fn read_static_voters(&mut self, quorum_state: &[u8]) {
        let text = String::from_utf8_lossy(quorum_state);
        for rest in text.split("\"voterId\":").skip(1) {
            let digits = rest.split(|it: char| !it.is_ascii_digit()).next();
            self.first_voter = digits.and_then(|it| it.parse().ok()).map(NodeId);
            self.voter_count += 1;
        }
    }

    /// Replays the latest snapshot, and returns its end offset.
    fn read_snapshot(
        &mut self,
        disk: &mut dyn Disk,
        listing: &Listing,
    ) -> Result<Offset, ImportError> {
        let latest = listing.files().rev().find_map(|(name, len)| {
            let (end, _epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
            Some((end.parse::<Offset>().ok()?, listing.path(name), len))
        });
        let Some((end, path, len)) = latest else {
            return Ok(0);
        };

        // The first leader copies the records of the format step into the log.
        let file = Segment::whole(path, 0, len);
        let valid = file.read(disk, &mut |_, header, batch| {
            self.replay(&file.path, header, batch, end > 0)
        })?;
        if valid.len < len || len == 0 {
            let what = format!("the batch at byte {} is invalid", valid.len);
            return Err(corrupt(&file.path, what));
        }
        Ok(end)
    }

    fn replay(
        &mut self,
        path: &str,
        header: BatchHeader<'_>,
        batch: &[u8],
        takes_data: bool,
    ) -> Result<(), ImportError> {
        self.last_write_ms = self.last_write_ms.max(header.max_timestamp());
        let records = Records::open(batch, DECOMPRESSED_BYTES_MAX);
        for record in &records.map_err(|error| corrupt(path, error))? {
            let record = record.map_err(|error| corrupt(path, error))?;
            let value = record.value.unwrap_or_default();
            let replayed = match header.attributes().is_control() {
                true if record.key == Some(VOTERS_KEY) => self.replay_voters(value),
                false if takes_data => self.replay_data(value),
                _ => Ok(()),
            };

            replayed.map_err(|CorruptRecord(cause)| {
                let (kind, version, _) = records::open(value).unwrap_or((0, 0, Reader::flexible(&[])));
                ImportError::new(format!(
                    "{path} has a record of type {kind}, version {version} at offset {} that Seedlog cannot read ({cause}); use a \
                     later release of Seedlog, or move with a cluster link",
                    record.offset
                ))
            })?;
        }
        Ok(())
    }

    fn replay_voters(&mut self, value: &[u8]) -> Decoded<()> {
        let mut reader = Reader::flexible(value);
        let _version = reader.i16()?;
        self.voter_count = reader.varint()?.saturating_sub(1);
        self.first_voter = Some(NodeId(reader.i32()?));
        Ok(())
    }

    fn replay_data(&mut self, value: &[u8]) -> Decoded<()> {
        self.state.replay(value)?;
        match records::open(value)?.0 {
            BEGIN_TRANSACTION => self.before_transaction = Some(self.state.clone()),
            END_TRANSACTION => self.before_transaction = None,
            ABORT_TRANSACTION => {
                let before = self.before_transaction.take();
                self.state = before.ok_or(CorruptRecord("no transaction is open"))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Kafka records a broker's directories only from `metadata.version` 3.7 on.
    pub(super) fn has_other_directories(&self) -> bool {
        (self.state.brokers.values()).any(|directories| *directories > 1)
    }

    /// Returns why the directory does not hold a whole cluster.
    pub(super) fn check_is_alone(&self, node: NodeId) -> Result<(), ImportError> {
        let state = &self.state;
        let partitions = state.topics.values().flat_map(|it| it.partitions.values());
        let replicas = partitions.flat_map(|it| &it.replicas);
        let other = state.brokers.keys().chain(replicas).find(|id| **id != node);
        let problem = if let Some(other) = other {
            format!(
                "Kafka's cluster also has broker {other}; move a larger cluster with a cluster link. If that broker is gone for good, \
                 reassign its replicas and run kafka-cluster unregister"
            )
        } else if self.voter_count > 1 || self.first_voter.is_some_and(|id| id != node) {
            format!(
                "node {node} is not Kafka's only controller; move a larger cluster with a cluster link"
            )
        } else if state.needs_zookeeper {
            "Kafka's migration from ZooKeeper is not finished; finish it".to_owned()
        } else {
            return Ok(());
        };
        Err(ImportError::new(problem))
    }
}

fn corrupt(path: &str, what: impl std::fmt::Display) -> ImportError {
    ImportError::new(format!(
        "{path} is corrupt: {what}; restore Kafka's directory from a backup"
    ))
}
