//! StaleRequest: a request with a stale epoch, generation or member is rejected, and changes nothing.
//!
//! A *twin* is a copy of a request that has just succeeded, with one such field made stale. The success proves that the node has
//! reached the request's epoch, so an earlier one is stale whatever else the node knows. Where a protocol accepts the previous
//! epoch as a retry, the twin goes back further.

use std::{collections::BTreeMap, sync::LazyLock};

use bytes::Bytes;
use seedlog_core::protocol::{
    ApiKey, ClientRequest, FRAME_PREFIX_BYTES, KafkaString, RequestBody, decode_response,
    encode_request, messages as m, text,
};
use seedlog_core::{controller::image::MetadataImage, ids::TopicPartition};

use super::{
    Exchange, Row,
    error_codes::ErrorCodes,
    find,
    internal_records::{OFFSETS, partition_of},
};
use crate::{batch, partition_table::topic_partition};

pub(crate) const STALE_REQUEST: &str = "StaleRequest";

const CLIENT_ID: &str = "stale-twin";
const OFFSET_FETCH_BY_MEMBER: i16 = 9;

const LEADER_EPOCH: &str = "leader epoch";
const PRODUCER_EPOCH: &str = "producer epoch";
const BROKER_EPOCH: &str = "broker epoch";
const SESSION_EPOCH: &str = "session epoch";
const STATE_EPOCH: &str = "state epoch";
const GENERATION: &str = "generation";
const MEMBER_EPOCH: &str = "member epoch";
const MEMBER_ID: &str = "member id";

#[derive(Debug)]
pub(crate) struct Twin {
    pub(crate) api: ApiKey,
    /// The stale field.
    pub(crate) field: &'static str,
    /// Without its length prefix.
    pub(crate) frame: Bytes,
    /// The twin is stale only while this group's coordinator is loaded.
    loaded_group: Option<String>,
    version: i16,
    is_rejection: fn(i16, &Bytes) -> Option<bool>,
}

impl Twin {
    /// Returns the partition whose coordinator must be loaded.
    pub(crate) fn coordinator(&self, image: &MetadataImage) -> Option<TopicPartition> {
        let group = self.loaded_group.as_deref()?;
        let count = image.topic(OFFSETS).map_or(1, |it| it.partition_count());
        Some(topic_partition(OFFSETS, partition_of(group, count)))
    }

    /// Returns whether the twin is stale only until its producer expires in the partition.
    pub(crate) const fn needs_producer_state(&self) -> bool {
        matches!(self.api, ApiKey::Produce | ApiKey::WriteTxnMarkers)
    }

    pub(crate) fn is_rejected_by(&self, response: &Bytes) -> Option<bool> {
        (self.is_rejection)(self.version, response)
    }
}

#[derive(Debug)]
pub(super) struct Twins {
    version: i16,
    is_immediate: bool,
    found: Vec<Twin>,
}

impl Twins {
    /// Adds a twin of a successful request. `change` returns `None` if the field has no stale value.
    fn add<Request: ClientRequest<Response: ErrorCodes> + Clone>(
        &mut self,
        (request, response): (&Request, &Request::Response),
        field: &'static str,
        change: impl FnOnce(&mut Request) -> Option<()>,
    ) {
        let mut twin = request.clone();
        if response.error_codes().is_success() && change(&mut twin).is_some() {
            self.push(self.version, field, &twin);
        }
    }

    fn push<Request: ClientRequest<Response: ErrorCodes>>(
        &mut self,
        version: i16,
        field: &'static str,
        twin: &Request,
    ) {
        let frame = encode_request(version, 0, CLIENT_ID, twin);
        let frame = frame.expect("a twin has the fields of its version");
        self.found.push(Twin {
            api: Request::API,
            field,
            frame: frame.slice(FRAME_PREFIX_BYTES..),
            loaded_group: None,
            version,
            is_rejection: |version, frame| {
                let (_, response) = decode_response::<Request>(version, frame).ok()?;
                response.error_codes().is_rejection()
            },
        });
    }
}

pub(crate) fn twins_of(exchange: &Exchange) -> Vec<Twin> {
    let mut twins = Twins {
        version: exchange.request.version,
        is_immediate: exchange.is_immediate,
        found: Vec::new(),
    };
    if let Some((_, row)) = find(ROWS, exchange.request.api) {
        row(exchange, &mut twins);
    }
    twins.found
}

/// Returns the name under which a run counts the rejected twins of an API, if that has any.
#[must_use]
pub fn twin_event(api: ApiKey) -> Option<&'static str> {
    static NAMES: LazyLock<BTreeMap<ApiKey, String>> = LazyLock::new(|| {
        let apis = ROWS
            .iter()
            .map(|(api, _)| *api)
            .chain([ApiKey::OffsetFetch]);
        apis.map(|api| (api, format!("stale-{api}"))).collect()
    });
    NAMES.get(&api).map(String::as_str)
}

/// Steps an epoch back, unless that would give -1, which means "do not check".
fn lower<Epoch: Copy + PartialOrd + From<i8> + std::ops::SubAssign>(
    epoch: &mut Epoch,
) -> Option<()> {
    (*epoch > Epoch::from(0)).then(|| *epoch -= Epoch::from(1))
}

/// Changes every part, of which there must be one.
fn each<Part>(parts: &mut [Part], change: impl FnMut(&mut Part) -> Option<()>) -> Option<()> {
    parts.first()?;
    parts.iter_mut().try_for_each(change)
}

/// An empty id means "no member", or "a new one".
fn estrange(member_id: &mut KafkaString) -> Option<()> {
    (!member_id.as_str().is_empty()).then(|| *member_id = text("AAAAAAAAAAAAAAAAstaleA"))
}

/// Goes below the epoch from which a member has just advanced. That epoch is still valid, since the response may get lost.
fn before_previous(epoch: &mut i32, current: i32) -> Option<()> {
    (1 < *epoch && *epoch < current).then(|| *epoch -= 1)
}

/// A member may commit in any epoch since it got the partition (KIP-1251). Only a static member, which inherits its partitions, has
/// one from epoch 0.
fn before_any_assignment(generation: &mut i32, instance_id: Option<&KafkaString>) -> Option<()> {
    (*generation > 0 && instance_id.is_none()).then(|| *generation = 0)
}

/// A session's epoch is used once, so a plain copy is stale. But a member may have opened another session while its response
/// waited, and that one may be at any low epoch.
fn outside_share_session(epoch: &mut i32, is_immediate: bool) -> Option<()> {
    let stale = if is_immediate { *epoch } else { i32::MAX };
    (*epoch > 0).then(|| *epoch = stale)
}

/// Lowers the epoch at a path of lists in a request.
macro_rules! lower_each {
    ($value:ident.$field:ident) => {
        lower(&mut $value.$field)
    };
    ($value:ident.$list:ident.$($rest:ident).+) => {
        each(&mut $value.$list, |part| lower_each!(part.$($rest).+))
    };
}

/// Makes the row of an API whose fences are plain epochs.
macro_rules! epochs {
    ($api:ident, $($name:ident: $($path:ident).+),+) => {
        row!($api, |request, response, twins: &mut Twins| {
            $(twins.add((request, response), $name, |twin| lower_each!(twin.$($path).+));)+
        })
    };
}

pub(super) const ROWS: &[Row<Twins>] = &[
    // Partitions.
    row!(Produce, produce),
    row!(Fetch, fetch),
    epochs!(ListOffsets, LEADER_EPOCH: topics.partitions.current_leader_epoch),
    epochs!(OffsetForLeaderEpoch, LEADER_EPOCH: topics.partitions.current_leader_epoch),
    // The quorum and the controller.
    epochs!(Vote, LEADER_EPOCH: topics.partitions.replica_epoch),
    epochs!(BeginQuorumEpoch, LEADER_EPOCH: topics.partitions.leader_epoch),
    epochs!(EndQuorumEpoch, LEADER_EPOCH: topics.partitions.leader_epoch),
    epochs!(FetchSnapshot, LEADER_EPOCH: topics.partitions.current_leader_epoch),
    epochs!(UpdateRaftVoter, LEADER_EPOCH: current_leader_epoch),
    epochs!(BrokerHeartbeat, BROKER_EPOCH: broker_epoch),
    epochs!(AllocateProducerIds, BROKER_EPOCH: broker_epoch),
    epochs!(AssignReplicasToDirs, BROKER_EPOCH: broker_epoch),
    row!(AlterPartition, alter_partition),
    // Groups.
    row!(JoinGroup, |request, response, twins: &mut Twins| {
        // As in Kafka, a consumer group lets a dynamic member join under any id. Only a classic group names a leader.
        let is_classic = twins.is_immediate && !response.leader.as_str().is_empty();
        if is_classic || request.group_instance_id.is_some() {
            twins.add((request, response), MEMBER_ID, |twin| {
                estrange(&mut twin.member_id)
            });
        }
    }),
    row!(SyncGroup, |request, response, twins: &mut Twins| {
        twins.add((request, response), GENERATION, |twin| {
            lower(&mut twin.generation_id)
        });
        twins.add((request, response), MEMBER_ID, |twin| {
            estrange(&mut twin.member_id)
        });
    }),
    row!(Heartbeat, heartbeat),
    row!(LeaveGroup, |request, response, twins: &mut Twins| {
        twins.add((request, response), MEMBER_ID, |twin| {
            estrange(&mut twin.member_id)
                .or_else(|| each(&mut twin.members, |member| estrange(&mut member.member_id)))
        });
    }),
    row!(ConsumerGroupHeartbeat, consumer_heartbeat),
    row!(OffsetCommit, |request, response, twins: &mut Twins| {
        if request.generation_id_or_member_epoch > 0 && !response.topics.is_empty() {
            twins.add((request, response), GENERATION, |twin| {
                before_any_assignment(
                    &mut twin.generation_id_or_member_epoch,
                    request.group_instance_id.as_ref(),
                )
            });
            twins.add((request, response), MEMBER_ID, |twin| {
                estrange(&mut twin.member_id)
            });
        }
    }),
    // Transactions.
    row!(InitProducerId, |request, response, twins: &mut Twins| {
        let has_epoch = twins.version >= 3;
        twins.add((request, response), PRODUCER_EPOCH, |twin| {
            twin.transactional_id.as_ref().filter(|_| has_epoch)?;
            twin.producer_id = response.producer_id;
            twin.producer_epoch = response.producer_epoch;
            lower(&mut twin.producer_epoch)?;
            lower(&mut twin.producer_epoch)
        });
    }),
    row!(
        AddPartitionsToTxn,
        |request, response, twins: &mut Twins| {
            twins.add((request, response), PRODUCER_EPOCH, |twin| {
                lower(&mut twin.v3_and_below_producer_epoch)
                    .or_else(|| lower_each!(twin.transactions.producer_epoch))
            });
        }
    ),
    epochs!(AddOffsetsToTxn, PRODUCER_EPOCH: producer_epoch),
    epochs!(EndTxn, PRODUCER_EPOCH: producer_epoch),
    row!(TxnOffsetCommit, |request, response, twins: &mut Twins| {
        twins.add((request, response), PRODUCER_EPOCH, |twin| {
            lower(&mut twin.producer_epoch)
        });
        if request.generation_id > 0 {
            twins.add((request, response), GENERATION, |twin| {
                before_any_assignment(&mut twin.generation_id, request.group_instance_id.as_ref())
            });
            twins.add((request, response), MEMBER_ID, |twin| {
                estrange(&mut twin.member_id)
            });
        }
    }),
    row!(WriteTxnMarkers, |request, response, twins: &mut Twins| {
        twins.add((request, response), PRODUCER_EPOCH, |twin| {
            lower_each!(twin.markers.producer_epoch)
        });
        twins.add((request, response), "coordinator epoch", |twin| {
            lower_each!(twin.markers.coordinator_epoch)
        });
    }),
    // Share groups.
    row!(
        ShareGroupHeartbeat,
        |request, response, twins: &mut Twins| {
            twins.add((request, response), MEMBER_EPOCH, |twin| {
                before_previous(&mut twin.member_epoch, response.member_epoch)
            });
            if request.member_epoch > 0 {
                twins.add((request, response), MEMBER_ID, |twin| {
                    estrange(&mut twin.member_id)
                });
            }
        }
    ),
    row!(ShareFetch, |request, response, twins: &mut Twins| {
        let is_immediate = twins.is_immediate;
        twins.add((request, response), SESSION_EPOCH, |twin| {
            outside_share_session(&mut twin.share_session_epoch, is_immediate)
        });
    }),
    row!(ShareAcknowledge, |request, response, twins: &mut Twins| {
        let is_immediate = twins.is_immediate;
        twins.add((request, response), SESSION_EPOCH, |twin| {
            outside_share_session(&mut twin.share_session_epoch, is_immediate)
        });
    }),
    row!(
        InitializeShareGroupState,
        |request, response, twins: &mut Twins| {
            twins.add((request, response), STATE_EPOCH, |twin| {
                each(&mut twin.topics, |topic| {
                    // Without a start offset, the request leaves an existing state alone.
                    each(&mut topic.partitions, |it| {
                        lower(&mut it.state_epoch).filter(|()| it.start_offset >= 0)
                    })
                })
            });
        }
    ),
    epochs!(ReadShareGroupState, LEADER_EPOCH: topics.partitions.leader_epoch),
    epochs!(WriteShareGroupState, LEADER_EPOCH: topics.partitions.leader_epoch, STATE_EPOCH: topics.partitions.state_epoch),
];

fn produce(request: &m::ProduceRequestData, response: &m::ProduceResponseData, twins: &mut Twins) {
    twins.add((request, response), PRODUCER_EPOCH, |twin| {
        each(&mut twin.topic_data, |topic| {
            each(&mut topic.partition_data, |partition| {
                let records = partition.records.as_mut()?;
                *records = batch::with_previous_producer_epoch(records)?;
                Some(())
            })
        })
    });
}

fn fetch(request: &m::FetchRequestData, response: &m::FetchResponseData, twins: &mut Twins) {
    twins.add((request, response), SESSION_EPOCH, |twin| {
        (twin.session_id != 0 && twin.session_epoch > 0).then_some(())
    });

    // Outside the session, which a request would advance even if all its partitions fail.
    let mut sessionless = request.clone();
    sessionless.session_id = 0;
    sessionless.session_epoch = -1;
    sessionless.max_wait_ms = 0;
    sessionless.forgotten_topics_data.clear();
    twins.add((&sessionless, response), LEADER_EPOCH, |twin| {
        lower_each!(twin.topics.partitions.current_leader_epoch)
    });
}

fn heartbeat(
    request: &m::HeartbeatRequestData,
    response: &m::HeartbeatResponseData,
    twins: &mut Twins,
) {
    twins.add((request, response), GENERATION, |twin| {
        lower(&mut twin.generation_id)
    });
    twins.add((request, response), MEMBER_ID, |twin| {
        estrange(&mut twin.member_id)
    });

    // As in Kafka, a coordinator that is loading lets every Heartbeat succeed.
    for twin in &mut twins.found {
        twin.loaded_group = Some(request.group_id.as_str().to_owned());
    }
}

fn consumer_heartbeat(
    request: &m::ConsumerGroupHeartbeatRequestData,
    response: &m::ConsumerGroupHeartbeatResponseData,
    twins: &mut Twins,
) {
    if request.member_epoch <= 0 || response.error_code != 0 {
        return;
    }
    twins.add((request, response), MEMBER_EPOCH, |twin| {
        before_previous(&mut twin.member_epoch, response.member_epoch)
    });
    twins.add((request, response), MEMBER_ID, |twin| {
        estrange(&mut twin.member_id)
    });

    // Only a consumer group checks the member of an OffsetFetch, and this heartbeat has just shown one.
    if twins.is_immediate {
        let group = message!(m::offset_fetch_request::OffsetFetchRequestGroup {
            group_id: request.group_id.clone(),
            member_id: Some(request.member_id.clone()),
            member_epoch: response.member_epoch - 1,
        });
        let fetch = message!(m::OffsetFetchRequestData {
            groups: vec![group]
        });
        twins.push(OFFSET_FETCH_BY_MEMBER, MEMBER_EPOCH, &fetch);
    }
}

fn alter_partition(
    request: &m::AlterPartitionRequestData,
    response: &m::AlterPartitionResponseData,
    twins: &mut Twins,
) {
    // The success has used up the partition epochs. With the new ones, only the twin's stale field can fail it.
    let mut next = request.clone();
    for (topic, results) in next.topics.iter_mut().zip(&response.topics) {
        for (partition, result) in topic.partitions.iter_mut().zip(&results.partitions) {
            partition.partition_epoch = result.partition_epoch;
        }
    }

    let exchange = (&next, response);
    twins.add(exchange, BROKER_EPOCH, |twin| lower(&mut twin.broker_epoch));
    twins.add(exchange, LEADER_EPOCH, |twin| {
        lower_each!(twin.topics.partitions.leader_epoch)
    });
    twins.add(exchange, "partition epoch", |twin| {
        lower_each!(twin.topics.partitions.partition_epoch)
    });
}
