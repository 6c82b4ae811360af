//! A record of each metadata type that fits the crowd's image.

use std::collections::BTreeSet;

use crate::{
    controller::{
        image::MetadataImage,
        records::{Record, RecordError, tests::samples},
    },
    ids::NodeId,
};

/// Returns the golden samples, in an order in which they can be replayed, and with the name of their type.
pub(super) fn of_each_type(image: &MetadataImage) -> Vec<(String, Record)> {
    let other = NodeId(2);
    let mut records = samples();
    for record in &mut records {
        match record {
            Record::ClusterId(it) => image.cluster_id().unwrap().clone_into(&mut it.cluster_id),
            Record::RegisterBroker(it) => it.broker_id = other,
            Record::BrokerRegistrationChange(it) => it.broker_id = other,
            Record::UnregisterBroker(it) => it.broker_id = other,
            Record::Partition(it) => it.partition_id = 0,
            Record::PartitionChange(it) => it.partition_id = 0,
            Record::LeaderRecovery(it) => it.partition_id = 0,
            _ => {}
        }
    }
    // A goal that is out of reach would have the later records plan again.
    records.sort_by_key(|it| match it {
        Record::RemoveTopic(_) | Record::RemoveLink(_) => 1,
        Record::Balancing(_) => 2,
        _ => 0,
    });

    let sampled: BTreeSet<u16> = records.iter().map(Record::kind).collect();
    assert_eq!(sampled, known_types(), "each record type needs a sample");
    let name = |record: &Record| format!("{record:?}").split('(').next().unwrap().to_owned();
    (records
        .into_iter()
        .map(|it| (format!("record {}", name(&it)), it)))
    .collect()
}

fn known_types() -> BTreeSet<u16> {
    let is_known = |kind: &u16| {
        let [high, low] = kind.to_be_bytes();
        let decode = |version| Record::decode(&[high, low, version, 0, 0, 0, 0]);
        (0..10).any(|version| !matches!(decode(version), Err(RecordError::Unknown { .. })))
    };
    (0..1_000).filter(is_known).collect()
}
