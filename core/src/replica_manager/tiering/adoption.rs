//! Finds the uploads and the log start whose commits a forced quorum lost. The records may have left every disk.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::leader::Leader;
use crate::{
    capacity::Capacity,
    controller::{
        image::{Manifest, forced_recoveries},
        records::{Record, RemoteLogV1},
    },
    ids::{Epoch, Offset, TopicIdPartition},
    planted::PlantedSet,
    remote::{
        Store, StoreError, StoreOp, StoreResult,
        chain::Chain,
        format::{BACKUP_RANGE, INDEX_RANGE, Index, decode_fields},
        keys::{Keys, ObjectName},
    },
    replication::{Partition, SlotId, Tiers},
};

/// The partitions that search the store, and the requests that they wait for.
#[derive(Debug, Default)]
pub(super) struct Searches {
    waiting: BTreeSet<SlotId>,
    requests: BTreeMap<u64, SlotId>,
}

impl Searches {
    pub(super) fn add(&mut self, slot: SlotId) {
        self.waiting.insert(slot);
    }

    pub(super) fn run(
        &mut self,
        store: &mut Store,
        leaders: &mut BTreeMap<SlotId, Leader>,
        planted: PlantedSet,
    ) {
        while !self.waiting.is_empty()
            && !Capacity::AdoptionRequests.is_full(planted, self.requests.len())
            && let Some(slot) = self.waiting.pop_first()
        {
            let leader = leaders.get_mut(&slot);
            let id = leader.and_then(|it| it.adoption.as_mut()?.submit(store));
            self.requests.extend(id.map(|id| (id, slot)));
        }
    }

    /// Returns the partition whose search made progress.
    pub(super) fn on_result(
        &mut self,
        store: &Store,
        leaders: &mut BTreeMap<SlotId, Leader>,
        id: u64,
        result: &StoreResult,
    ) -> Option<SlotId> {
        let slot = self.requests.remove(&id)?;
        let adoption = leaders.get_mut(&slot)?.adoption.as_mut()?;
        adoption
            .on_result(store.keys()?, id, result)
            .then_some(slot)
    }
}

#[derive(Debug)]
enum Step {
    /// Only the manifest's backups know a log start that no upload followed. The objects below it may be gone.
    ListBackups(Vec<String>),
    ReadBackups(Vec<String>),
    List(String, BTreeSet<ObjectName>),
    Read(Chain, Option<ObjectName>),
}

#[derive(Debug)]
pub(super) struct Adoption {
    header: RemoteLogV1,
    manifest: Manifest,
    local_start: Offset,
    has_gap: bool,
    epoch: Epoch,
    step: Step,
    request: Option<u64>,
}

impl Adoption {
    pub(super) fn new(partition: &Partition, epoch: Epoch) -> Self {
        let tiers = Tiers::of(partition);
        Self {
            header: tiers.header(),
            manifest: tiers.manifest().clone(),
            local_start: partition.log().start(),
            has_gap: tiers.has_unlisted_uploads(),
            epoch,
            step: Step::ListBackups(Vec::new()),
            request: None,
        }
    }

    /// Returns the uploads once all are known.
    pub(super) const fn chain(&self) -> Option<&Chain> {
        match &self.step {
            Step::Read(chain, None) => Some(chain),
            _ => None,
        }
    }

    /// Submits the next request, unless one is in flight.
    fn submit(&mut self, store: &mut Store) -> Option<u64> {
        let keys = store.keys().filter(|_| self.request.is_none())?;
        let partition = TopicIdPartition::new(self.header.topic_id, self.header.partition_id);
        let op = match &self.step {
            Step::ListBackups(found) => StoreOp::List {
                prefix: keys.manifest_backups(partition),
                after: found.last().cloned().unwrap_or_default(),
            },
            Step::ReadBackups(left) => StoreOp::Get {
                key: left.last()?.clone(),
                range: BACKUP_RANGE,
            },
            Step::List(after, _) => StoreOp::List {
                prefix: keys.partition(partition),
                after: after.clone(),
            },
            Step::Read(_, name) => StoreOp::Get {
                key: keys.object((*name)?),
                range: INDEX_RANGE,
            },
        };
        self.request = Some(store.submit(op));
        self.request
    }

    /// Returns whether it made progress.
    fn on_result(&mut self, keys: &Keys, id: u64, result: &StoreResult) -> bool {
        if self.request.take_if(|it| *it == id).is_none() {
            return false;
        }

        // Any other failure leaves the step as it is, and its request is repeated.
        match (&mut self.step, result) {
            (Step::ListBackups(found), Ok(page)) => {
                let (page, count, after) = (
                    String::from_utf8_lossy(page),
                    found.len(),
                    found.last().cloned(),
                );
                found.extend(
                    page.lines()
                        .filter(|it| Some(*it) > after.as_deref())
                        .map(str::to_owned),
                );
                // A store may return short pages.
                if found.len() == count {
                    self.step = Step::ReadBackups(std::mem::take(found));
                }
            }
            (Step::ReadBackups(left), Ok(_) | Err(StoreError::Missing)) => {
                left.pop();
                let start = result.as_ref().ok().and_then(|it| self.start_in(it));
                self.header.start = self.header.start.max(start.unwrap_or(0));
            }
            (Step::List(_, names), Ok(page)) if page.is_empty() => {
                self.step = Step::Read(Chain::new(self.header, std::mem::take(names)), None)
            }
            (Step::List(after, names), Ok(page)) => {
                for key in String::from_utf8_lossy(page).lines() {
                    names.extend(keys.parse(key).filter(|it| {
                        forced_recoveries(it.upload_epoch) < forced_recoveries(self.epoch)
                    }));
                    key.clone_into(after);
                }
            }
            (Step::Read(chain, Some(name)), Ok(object)) => {
                chain.on_index(Index::decode(object, *name).as_ref())
            }
            (Step::Read(..), Err(StoreError::Missing)) => {}
            _ => return false,
        }

        match &mut self.step {
            Step::ReadBackups(left) if left.is_empty() => {
                self.step = if self.has_gap {
                    Step::List(String::new(), BTreeSet::new())
                } else {
                    Step::Read(Chain::new(self.header, BTreeSet::new()), None)
                }
            }
            Step::Read(chain, next) => *next = chain.next_index(self.manifest.end()),
            _ => {}
        }
        true
    }

    /// Returns the log start in an intact backup of the same remote log. It does not apply to the records that were written
    /// after a later forced quorum, which may have reused those offsets.
    fn start_in(&self, backup: &Bytes) -> Option<Offset> {
        let id = |it: &RemoteLogV1| (it.topic_id, it.partition_id, it.generation);
        let mut recoveries = 0;
        for field in decode_fields(backup)? {
            match Record::decode(&field).ok()? {
                Record::Partition(it) => recoveries = forced_recoveries(it.leader_epoch),
                Record::RemoteLog(it) if id(&it) == id(&self.header) => {
                    let mut later = self
                        .manifest
                        .matching(0, |it| forced_recoveries(it.epoch) > recoveries);
                    return Some(
                        it.start
                            .min(later.next().map_or(self.local_start, |it| it.base)),
                    );
                }
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        controller::{image::FORCED_EPOCH_SKIP, records::PartitionV1},
        remote::{format::encode_fields, tests::index},
    };

    #[test]
    fn only_uploads_from_before_the_forced_quorum_are_adopted() {
        let (earlier, own) = (index(0..10, 3, 1), index(10..20, FORCED_EPOCH_SKIP + 3, 2));
        let mut adoption = Adoption {
            header: earlier.log,
            manifest: Manifest::EMPTY.clone(),
            local_start: 20,
            has_gap: true,
            epoch: Epoch(FORCED_EPOCH_SKIP + 4),
            step: Step::List(String::new(), BTreeSet::new()),
            request: Some(1),
        };
        let keys = Keys::new("c");
        let page = [earlier.name(), own.name()].map(|name| keys.object(name));
        assert!(adoption.on_result(&keys, 1, &Ok(page.join("\n").into())));
        let Step::List(_, names) = adoption.step else {
            panic!("the listing goes on")
        };
        assert_eq!(names, BTreeSet::from([earlier.name()]));
    }

    /// Its one segment, of the offsets 10 to 19, was written after a forced quorum.
    fn after_a_forced_quorum() -> Adoption {
        let mut upload = index(10..20, FORCED_EPOCH_SKIP + 3, 1);
        upload.segment.epoch = upload.segment.upload_epoch;
        let mut manifest = Manifest::EMPTY.clone();
        manifest.apply(&upload.record());
        Adoption {
            header: upload.log,
            manifest,
            local_start: 20,
            has_gap: false,
            epoch: upload.segment.epoch,
            step: Step::ListBackups(Vec::new()),
            request: None,
        }
    }

    #[test]
    fn log_start_of_a_backup_applies_only_to_its_own_log_and_to_records_from_before_it() {
        let adoption = after_a_forced_quorum();
        let start_in = |leader_epoch, generation| {
            let partition = PartitionV1 {
                leader_epoch: Epoch(leader_epoch),
                topic_id: adoption.header.topic_id,
                partition_id: adoption.header.partition_id,
                replicas: Vec::new(),
                directories: Vec::new(),
                isr: Vec::new(),
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                removing_replicas: Vec::new(),
                adding_replicas: Vec::new(),
                leader: crate::ids::NodeId(1),
                leader_recovering: false,
                partition_epoch: 0,
            };
            let log = RemoteLogV1 {
                start: 15,
                generation,
                ..adoption.header
            };
            let records = [Record::Partition(partition), Record::RemoteLog(log)];
            let fields = records.map(|record| record.encode().unwrap().into());
            adoption.start_in(&encode_fields(&fields))
        };
        assert_eq!(start_in(FORCED_EPOCH_SKIP, 0), Some(15));
        assert_eq!(start_in(2, 0), Some(10));
        assert_eq!(start_in(2, 1), None);
    }
}
