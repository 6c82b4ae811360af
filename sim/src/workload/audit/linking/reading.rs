//! Reads mirrors at both isolation levels, and validates positions with the source's leader epochs.

use seedlog_core::{batch::Records, protocol::messages as m};

use super::{LinkClient, present};
use crate::{
    batch::{self, BatchHeader},
    linking::{MirrorEvent, PARTITIONS, Read, Record},
    workload::audit::{
        partition::{FETCH_VERSION, Partition, fetched},
        script::{Step, check, only, require, succeeded},
        text,
    },
};

pub(super) async fn run(mut client: LinkClient) {
    let mut positions = [[0; 2]; PARTITIONS.len()];
    loop {
        let (index, is_committed) = (client.any_partition(), client.stream.one_in(2));
        let position = &mut positions[index][usize::from(is_committed)];
        let from = if client.stream.one_in(12) {
            0
        } else {
            *position
        };
        let attempt = poll(&mut client, index, from, is_committed).await;
        *position = client.rest(attempt).await.unwrap_or(from);
    }
}

/// Returns the next position.
async fn poll(client: &mut LinkClient, index: usize, from: i64, is_committed: bool) -> Step<i64> {
    let leader = client.leader(index).await?;
    let mut read = begin(&leader, from, is_committed).await?;
    extend(&leader, &mut read).await?;
    let (position, epoch) = (
        read.offsets.end,
        client.plan.source.borrow().epoch(index) - client.stream.below(3) as i32,
    );
    if epoch >= 0 {
        read.epoch_end = epoch_end(&leader, epoch).await.ok().map(|end| (epoch, end));
    }
    client.report(index, MirrorEvent::Read(read));
    client.count("mirror-read");
    Ok(position)
}

/// Reads from the log start to the high watermark.
pub(super) async fn read_all(client: &mut LinkClient, index: usize, is_committed: bool) -> Step {
    let leader = client.leader(index).await?;
    let end = leader.end().await?;
    let pass = async || -> Step<Read> {
        let mut read = begin(&leader, 0, is_committed).await?;
        while read.offsets.end < end {
            let from = read.offsets.end;
            extend(&leader, &mut read).await?;
            require(
                read.offsets.end > from,
                &format!(
                    "{}-{}: the read stops at {from} of {end}",
                    leader.topic, leader.index
                ),
            )?;
        }
        Ok(read)
    };
    // A reader that the cleaner overtakes may see a value and miss its tombstone.
    let read = pass().await?;
    require(read == pass().await?, "the log changed")?;
    client.report(index, MirrorEvent::Read(read));
    Ok(())
}

async fn begin(leader: &Partition, from: i64, is_committed: bool) -> Step<Read> {
    let log_start = leader.start().await?;
    let from = from.max(log_start);
    Ok(Read {
        is_committed,
        log_start,
        offsets: from..from,
        ..Read::default()
    })
}

/// Adds the result of one Fetch.
async fn extend(leader: &Partition, read: &mut Read) -> Step {
    let request = leader
        .fetch_request(read.offsets.end, 1 << 20)
        .with_isolation_level(read.is_committed.into());
    let response = fetched(leader.broker.call(FETCH_VERSION, &request).await?)?;
    succeeded(response.error_code)?;
    let mut aborted = response.aborted_transactions.unwrap_or_default();
    let mut bytes = response.records.unwrap_or_default();
    while let Some(header) = BatchHeader::read(&bytes) {
        let (whole, from) = (bytes.split_to(header.size), read.offsets.end);
        require(BatchHeader::is_intact(&whole), "a batch has a wrong CRC")?;
        check(header.last >= from, "batches are in order", (header, from))?;
        let covers = |it: &m::fetch_response::AbortedTransaction| {
            it.producer_id == batch::producer_id(&whole) && it.first_offset <= header.last
        };
        if header.is_control() {
            aborted.retain(|it| header.count == 0 || batch::marker(&whole).0 || !covers(it));
        } else if !aborted.iter().any(covers) {
            let records = present(decode(&whole), "a batch has invalid records")?;
            read.records
                .extend(records.into_iter().filter(|(offset, _)| *offset >= from));
        }
        read.offsets.end = header.last + 1;
    }
    Ok(())
}

fn decode(batch: &[u8]) -> Option<Vec<(i64, Record)>> {
    let mut records = Vec::new();
    for record in &Records::open(batch, 1 << 20).ok()? {
        let record = record.ok()?;
        let [key, value] =
            [record.key, record.value].map(|it| Some(u64::from_be_bytes(it?.try_into().ok()?)));
        records.push((record.offset, Record { key: key?, value }));
    }
    Some(records)
}

async fn epoch_end(leader: &Partition, leader_epoch: i32) -> Step<i64> {
    let partitions = vec![message!(m::OffsetForLeaderPartition {
        partition: leader.index,
        current_leader_epoch: leader.epoch,
        leader_epoch
    })];
    let topics = vec![message!(m::OffsetForLeaderTopic {
        topic: text(&leader.topic),
        partitions
    })];
    let request = message!(m::OffsetForLeaderEpochRequestData {
        replica_id: -1,
        topics
    });
    let found = only(only(leader.broker.call(4, &request).await?.topics)?.partitions)?;
    succeeded(found.error_code).map(|()| found.end_offset)
}
