//! The partitions that a member owns, and fetching from them in turn.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::{
    ids::Uuid,
    time::{Instant, Now},
};

use crate::{
    application::{GroupObservation, NO_OFFSET, Offsets},
    client::{ClientInput, ClientOutput},
    history::{Note, PartitionRef},
    random::Stream,
    workload::{
        reader::{EARLIEST, next_position},
        router::{Router, RouterEvent},
        wire::{FetchOptions, OUT_OF_RANGE, Target, Versions},
    },
};

#[derive(Debug)]
pub(super) struct Fetcher {
    versions: Versions,
    router: Router<(PartitionRef, Position)>,
    owned: BTreeMap<PartitionRef, Position>,
    turn: PartitionRef,
    next_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// The committed offset is yet to be fetched.
    Unknown,
    /// The log start offset is yet to be listed (`auto.offset.reset=earliest`).
    Earliest,
    At(i64),
}

impl Fetcher {
    pub(super) fn new(nodes: usize, targets: Vec<Target>, mut stream: Stream) -> Self {
        let (versions, home) = (Versions::for_nodes(nodes, &mut stream), stream.index(nodes));
        Self {
            versions,
            router: Router::new(nodes, home, targets, versions, stream).with_topic_ids(),
            owned: BTreeMap::new(),
            turn: PartitionRef(0),
            next_at: Instant::ORIGIN,
        }
    }

    pub(super) fn topic_id(&self, partition_ref: PartitionRef) -> Option<Uuid> {
        self.router
            .found(partition_ref.0)
            .map(|found| found.topic_id)
    }

    pub(super) fn owned(&self) -> BTreeSet<PartitionRef> {
        self.owned.keys().copied().collect()
    }

    pub(super) fn assign(&mut self, partition_refs: &BTreeSet<PartitionRef>) {
        self.owned
            .retain(|partition_ref, _| partition_refs.contains(partition_ref));
        for partition_ref in partition_refs {
            self.owned
                .entry(*partition_ref)
                .or_insert(Position::Unknown);
        }
    }

    pub(super) fn needs_offsets(&self) -> bool {
        self.owned
            .values()
            .any(|position| *position == Position::Unknown)
    }

    /// Starts newly assigned partitions at their committed offsets.
    pub(super) fn resume(&mut self, committed: &Offsets) {
        for (partition_ref, offset) in committed {
            if let Some(position @ Position::Unknown) = self.owned.get_mut(partition_ref) {
                *position = if *offset == NO_OFFSET {
                    Position::Earliest
                } else {
                    Position::At(*offset)
                };
            }
        }
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = (PartitionRef, i64)> {
        self.owned
            .iter()
            .filter_map(|(partition_ref, position)| match position {
                Position::At(offset) => Some((*partition_ref, *offset)),
                Position::Unknown | Position::Earliest => None,
            })
    }

    /// Returns what the input let the member consume.
    pub(super) fn handle(&mut self, now: Now, input: ClientInput) -> Option<GroupObservation> {
        let RouterEvent::Response((partition_ref, position), bytes) =
            self.router.handle(now, input).pop()?
        else {
            return None;
        };
        if self.owned.get(&partition_ref) != Some(&position) {
            return None;
        }
        let next = self
            .read(partition_ref, position, &bytes)
            .unwrap_or_else(|what| {
                self.router.note(Note::Garbled { what });
                None
            });
        // A deposed leader returns no error, so metadata is also refreshed now and then.
        if next.is_none() || self.router.stream().one_in(20) {
            self.router.invalidate_metadata(now);
        }
        self.owned.insert(partition_ref, next?);
        match (position, next?) {
            (Position::At(from), Position::At(to)) if to > from => {
                Some(GroupObservation::Consumed {
                    partition_ref,
                    from,
                    to,
                })
            }
            _ => None,
        }
    }

    /// Returns the position after a response; `None` after an error.
    fn read(
        &mut self,
        partition_ref: PartitionRef,
        position: Position,
        bytes: &Bytes,
    ) -> Result<Option<Position>, String> {
        let target = self.router.target(partition_ref.0);
        let Position::At(from) = position else {
            return Ok(self.versions.listed(bytes, target)?.ok().map(Position::At));
        };
        let fetched = self.versions.fetched(bytes, target)?;
        Ok(match fetched.code {
            0 => {
                let next = next_position(&fetched.records).max(from);
                if from < next && next < fetched.high_watermark {
                    // A response ends with its segment; catch up before the next partition's turn.
                    self.turn = partition_ref;
                    self.next_at = Instant::ORIGIN;
                }
                Some(Position::At(next))
            }
            OUT_OF_RANGE => Some(Position::Earliest),
            _ => None,
        })
    }

    fn next(&self) -> Option<(PartitionRef, Position)> {
        let owned = self
            .owned
            .iter()
            .map(|(partition_ref, position)| (*partition_ref, *position));
        let ready = owned.filter(|(partition_ref, position)| {
            *position != Position::Unknown && self.router.is_ready(partition_ref.0)
        });
        ready
            .min_by_key(|(partition_ref, _)| *partition_ref < self.turn)
            .filter(|_| self.router.working() == 0)
    }

    /// Returns when the next fetch is due.
    pub(super) fn fetch_at(&self) -> Option<Instant> {
        self.next().map(|_| self.next_at)
    }

    pub(super) fn fetch(&mut self, now: Now) {
        let Some((partition_ref, position)) = self.next().filter(|_| self.next_at <= now.instant)
        else {
            return;
        };
        self.turn = PartitionRef(partition_ref.0 + 1);
        self.next_at = now
            .instant
            .plus_millis(self.router.stream().within(50..=500));
        let (target, found) = (
            self.router.target(partition_ref.0).clone(),
            self.router.found(partition_ref.0),
        );
        let options = FetchOptions {
            max_wait_ms: 0,
            max_bytes: 1 << 20,
            found,
            rack: None,
        };
        let node = self
            .router
            .leader(partition_ref.0)
            .expect("a ready target has a leader");
        self.router.send(
            now,
            node,
            LIMIT_MS,
            Some((partition_ref, position)),
            |id| match position {
                Position::At(from) => self.versions.fetch(id, &target, from, options),
                Position::Unknown | Position::Earliest => {
                    self.versions.list_offsets(id, &target, found, EARLIEST)
                }
            },
        );
    }

    pub(super) fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.router.deadline()
    }
}

const LIMIT_MS: u64 = 5_000;
