//! A modest client must not wait for its neighbour, nor for a broker that does not host its topic.

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord},
    protocol::messages::{self as m, produce_request as produce},
};

use super::{
    Auditor, access,
    partition::{FETCH_VERSION, Partition},
    script::{Connection, Step, check, succeeded},
    text, topics,
};
use crate::clock::WALL_START_MS;

/// For a write to all partitions, a read and a Metadata request. They take about 70 ms with links of 5 ms.
const BOUND_MS: u64 = 200;
const PARTITIONS: i32 = 30;
const ROUNDS: usize = 20;

#[derive(Clone, Copy, Debug)]
enum Neighbour {
    Floods,
    IsThrottled,
    StopsReading,
    Administers,
    /// Its one request takes just over half of the memory for requests, so the broker keeps it while it waits for a replica.
    WritesLargeBatches,
}

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let neighbour = *auditor.stream.pick(&[
        Neighbour::Floods,
        Neighbour::IsThrottled,
        Neighbour::StopsReading,
        Neighbour::Administers,
        Neighbour::WritesLargeBatches,
    ]);
    let name = auditor.name.clone();
    auditor.has_topic = true;
    let own = create(auditor, &name, PARTITIONS, 2).await?;
    let other = create(auditor, &format!("{name}-neighbour"), 2, 3).await?;
    let batch_bytes = match neighbour {
        // The request does not fit beside the neighbour's.
        Neighbour::WritesLargeBatches => 33_000,
        _ => 100,
    };
    let connections = prepare(neighbour, &other).await?;
    // The first write creates the files.
    use_once(&own, batch_bytes).await?;
    for round in 0..ROUNDS {
        for connection in &connections {
            disturb(neighbour, &other, connection, round);
        }
        auditor.io.sleep(50).await;
        let began = auditor.io.now();
        let result = use_once(&own, batch_bytes).await;
        let took_ms = auditor.io.now().as_millis() - began.as_millis();
        check(
            took_ms <= BOUND_MS,
            "no neighbour and no other broker delays a client",
            format_args!("{took_ms} ms beside a neighbour that {neighbour:?}"),
        )?;
        result?;
    }
    drop(connections);
    succeeded(topics::delete(&own.broker, &other.topic).await?)
}

/// Creates a topic that broker 1 leads. It is compacted, so that its records are sent from memory.
async fn create(auditor: &Auditor, name: &str, partitions: i32, follower: i32) -> Step<Partition> {
    let broker = auditor.broker(1).await?;
    let configs = [("cleanup.policy", "compact"), ("min.insync.replicas", "1")];
    let mut request = topics::creation(name, -1, -1, &configs);
    let assign = |partition_index| {
        message!(m::CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![1, follower]
        })
    };
    request.topics[0].assignments = (0..partitions).map(assign).collect();
    succeeded(topics::create(&broker, &request).await?)?;
    topics::await_partitions(&broker, name, partitions as usize).await?;
    Ok(Partition {
        broker,
        topic: name.to_owned(),
        index: 0,
        epoch: -1,
    })
}

async fn use_once(log: &Partition, batch_bytes: usize) -> Step {
    let request = write(&log.topic, PARTITIONS, batch_bytes);
    let topics = log.broker.call(9, &request).await?.responses;
    for partition in topics.iter().flat_map(|it| &it.partition_responses) {
        succeeded(partition.error_code)?;
    }
    log.read(0, 1_000).await?;
    topics::describe(&log.broker, &log.topic).await.map(drop)
}

/// Returns the neighbour's connections.
async fn prepare(neighbour: Neighbour, log: &Partition) -> Step<Vec<Connection>> {
    let count = match neighbour {
        Neighbour::Floods => 5,
        Neighbour::IsThrottled => {
            access::set_quota(log, "producer_byte_rate", false).await?;
            12
        }
        Neighbour::StopsReading => {
            log.append(batch(300_000)).await?;
            12
        }
        Neighbour::Administers | Neighbour::WritesLargeBatches => 1,
    };
    let (io, mut connections) = (&log.broker.io, Vec::new());
    for _ in 0..count {
        connections.push(match neighbour {
            Neighbour::StopsReading => io.connect_stalled(0).await?,
            _ => io.connect(0).await?,
        });
    }
    Ok(connections)
}

/// Sends requests, and waits for no response.
fn disturb(neighbour: Neighbour, log: &Partition, connection: &Connection, round: usize) {
    let names = || (0..50).map(|number| format!("{}-{number}", log.topic));
    match neighbour {
        Neighbour::Floods => connection.send(9, &write(&log.topic, 1, 100_000)),
        Neighbour::WritesLargeBatches => connection.send(9, &write(&log.topic, 2, 575_000)),
        Neighbour::IsThrottled if round < 3 => {
            connection.send_as(&log.topic, 9, &write(&log.topic, 1, 100_000));
        }
        Neighbour::StopsReading if round < 2 => {
            connection.send(FETCH_VERSION, &log.fetch_request(0, 1 << 20));
        }
        Neighbour::Administers if round.is_multiple_of(2) => {
            let mut request = topics::creation("", 1, 1, &[]);
            let template = request.topics.remove(0);
            request.topics = names()
                .map(|it| template.clone().with_name(text(&it)))
                .collect();
            connection.send(7, &request);
        }
        Neighbour::Administers => {
            let request = message!(m::DeleteTopicsRequestData {
                topic_names: names().map(|it| text(&it)).collect(),
                timeout_ms: 5_000
            });
            connection.send(5, &request);
        }
        Neighbour::IsThrottled | Neighbour::StopsReading => {}
    }
}

fn write(topic: &str, partitions: i32, bytes: usize) -> m::ProduceRequestData {
    let records = Some(batch(bytes));
    let partition = |index| {
        message!(produce::PartitionProduceData {
            index,
            records: records.clone()
        })
    };
    let topic_data = vec![message!(produce::TopicProduceData {
        name: text(topic),
        partition_data: (0..partitions).map(partition).collect()
    })];
    message!(m::ProduceRequestData {
        acks: -1,
        timeout_ms: 30_000,
        topic_data
    })
}

fn batch(bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    let value = vec![0; bytes];
    let record = NewRecord {
        timestamp: WALL_START_MS,
        key: Some(b"key"),
        value: Some(&value),
        ..NewRecord::default()
    };
    builder.append(&record).expect("one record fits a batch");
    builder.build().expect("the batch has a record")
}
