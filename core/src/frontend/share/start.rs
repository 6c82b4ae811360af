//! Validates a ShareFetch or ShareAcknowledge, updates its session and applies its acknowledgements.

use std::sync::Arc;

use super::{
    ShareRequests,
    partition::Wait,
    quarantine,
    request::{Failure, Request, Results, error_response},
    search::{Limits, Search},
    sessions::{CLOSING_EPOCH, OPENING_EPOCH, SessionKey},
};
use crate::{
    acl::{Operation, Resource},
    controller::{Capability, image::QuotaKey},
    frontend::{Call, Frontend, RequestContext, Services, TopicRef, quotas::Quota},
    ids::{TopicIdPartition, Uuid},
    protocol::{
        ErrorCode, KafkaString,
        messages::{ShareAcknowledgeRequestData, ShareFetchRequestData},
    },
    share::{Acknowledgement, ShareKey, is_valid_member_id},
};

/// The `ShareAcquireMode` in which a member never gets more than `MaxRecords`.
const RECORD_LIMIT: i8 = 1;
const SESSION_LIMITS: &str = "The broker has group.share.max.share.sessions sessions, or 1,000,000 partitions in them; \
    or this session has more than 1,000 partitions that do not exist or that the client may not read.";
/// Such partitions stay in a session, because clients do not name them again. Each adds an error to every response.
const UNREADABLE_MAX: usize = 1_000;

type Rejection = (ErrorCode, Option<KafkaString>);

/// Iterates over a request's partitions and their acknowledgements. Each of the two APIs has its own types for them.
macro_rules! partitions {
    ($request:expr) => {
        $request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let batches =
                    partition
                        .acknowledgement_batches
                        .iter()
                        .map(|batch| Acknowledgement {
                            first: batch.first_offset,
                            last: batch.last_offset,
                            types: &batch.acknowledge_types,
                        });
                (
                    TopicIdPartition::new(Uuid::from(topic.topic_id), partition.partition_index),
                    batches.collect::<Vec<_>>(),
                )
            })
        })
    };
}

pub(in crate::frontend) fn fetch(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    body: &ShareFetchRequestData,
) {
    match start_fetch(frontend, services, call, context, body) {
        Ok(request) => frontend.shares.add(request),
        Err(rejection) => frontend.respond(services, call, error_response(true, rejection)),
    }
}

pub(in crate::frontend) fn acknowledge(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    body: &ShareAcknowledgeRequestData,
) {
    let shares = &mut frontend.shares;
    let started = shares
        .new_request(services, call, &body.group_id, &body.member_id)
        .and_then(|request| {
            shares
                .sessions
                .advance(
                    &request.session,
                    call.token.connection,
                    body.share_session_epoch,
                )
                .map_err(|error| (error, None))?;
            Ok(request)
        });
    let mut request = match started {
        Ok(request) => request,
        Err(rejection) => {
            return frontend.respond(services, call, error_response(false, rejection));
        }
    };
    shares.acknowledge(
        services,
        context,
        &mut request,
        partitions!(body),
        body.is_renew_ack,
    );
    partitions!(body).for_each(|(partition, _)| request.results.name(partition));
    if body.share_session_epoch == CLOSING_EPOCH {
        shares.close_session(services, &request.session);
    }
    shares.add(request);
}

fn invalid(message: &'static str) -> Rejection {
    (
        ErrorCode::InvalidRequest,
        Some(KafkaString::from_static(message)),
    )
}

fn start_fetch(
    frontend: &mut Frontend,
    services: &Services<'_>,
    call: Call,
    context: &RequestContext,
    body: &ShareFetchRequestData,
) -> Result<Request, Rejection> {
    let mut request =
        frontend
            .shares
            .new_request(services, call, &body.group_id, &body.member_id)?;
    request.is_fetch = true;
    request.quota = Quota::of(services.cluster.image(), context, QuotaKey::FETCH);
    let (now, epoch) = (services.now.instant, body.share_session_epoch);
    let allowance = request.quota.map_or(usize::MAX, |quota| {
        frontend.quotas.fetch_allowance(quota, now)
    });
    let may_wait = frontend.connections.is_open(call.token.connection) && !body.is_renew_ack;
    let wait_ms = u64::try_from(body.max_wait_ms).unwrap_or(0);
    let shares = &mut frontend.shares;
    if body.is_renew_ack
        && [
            body.max_bytes,
            body.min_bytes,
            body.max_records,
            body.max_wait_ms,
        ] != [0; 4]
    {
        return Err(invalid(
            "With IsRenewAck, MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0.",
        ));
    }
    if epoch == OPENING_EPOCH && partitions!(body).any(|(_, batches)| !batches.is_empty()) {
        return Err(invalid(
            "The request that opens a session cannot acknowledge records.",
        ));
    }
    if !(0..=RECORD_LIMIT).contains(&body.share_acquire_mode) {
        return Err(invalid("ShareAcquireMode must be 0 or 1."));
    }
    let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
    let max_bytes = size(body.max_bytes)
        .min(shares.fetch_bytes_max)
        .min(allowance);
    let limits = Limits {
        deadline: now.plus_millis(wait_ms * u64::from(may_wait)),
        min_bytes: size(body.min_bytes).min(max_bytes),
        max_bytes,
        max_records: body.max_records.into(),
        is_exact: body.share_acquire_mode == RECORD_LIMIT,
    };
    match shares.update_session(services, context, &request.session, call, body) {
        // As in Kafka the error is delayed, since clients retry at once.
        Err(error @ ErrorCode::ShareSessionLimitReached) => {
            request.failure = Some((error, Some(SESSION_LIMITS)));
            request.search = Some(Search::new(shares.last_request, std::iter::empty(), limits));
            return Ok(request);
        }
        result => result.map_err(|error| (error, None))?,
    }
    shares.acknowledge(
        services,
        context,
        &mut request,
        partitions!(body),
        body.is_renew_ack,
    );
    if epoch == CLOSING_EPOCH {
        shares.close_session(services, &request.session);
    } else if !body.is_renew_ack {
        shares.start_search(services, context, &mut request, epoch, limits);
    }
    Ok(request)
}

/// Checks that a topic exists and that the client may read it.
fn authorize(
    services: &Services<'_>,
    context: &RequestContext,
    topic: Uuid,
) -> Result<(), ErrorCode> {
    let image = services.cluster.image();
    let name = TopicRef::Id(topic).name(image)?;
    let may_read = context
        .subject
        .as_ref()
        .is_none_or(|subject| subject.may(image.acls(), Operation::Read, Resource::Topic, name));
    may_read
        .then_some(())
        .ok_or(ErrorCode::TopicAuthorizationFailed)
}

impl ShareRequests {
    fn new_request(
        &mut self,
        services: &Services<'_>,
        call: Call,
        group: &Option<KafkaString>,
        member: &Option<KafkaString>,
    ) -> Result<Request, Rejection> {
        let enabled = services.cluster.image().require(Capability::ShareGroups);
        enabled.map_err(|message| (ErrorCode::UnsupportedVersion, Some(message.into())))?;
        let group = group
            .as_ref()
            .ok_or_else(|| invalid("GroupId must not be null."))?;
        let member = member.as_ref().filter(|id| is_valid_member_id(id.as_str()));
        let member = member.ok_or_else(|| invalid("MemberId must have 1 to 36 characters."))?;
        self.last_request += 1;
        Ok(Request {
            call,
            is_fetch: false,
            session: SessionKey {
                group: group.as_str().into(),
                member: member.as_str().into(),
            },
            session_id: None,
            quota: None,
            search: None,
            results: Results::default(),
            failure: None,
        })
    }

    fn update_session(
        &mut self,
        services: &Services<'_>,
        context: &RequestContext,
        session: &SessionKey,
        call: Call,
        body: &ShareFetchRequestData,
    ) -> Result<(), ErrorCode> {
        match body.share_session_epoch {
            OPENING_EPOCH => self.sessions.open(session, call.token.connection)?,
            CLOSING_EPOCH => {
                return self
                    .sessions
                    .advance(session, call.token.connection, CLOSING_EPOCH);
            }
            epoch => self
                .sessions
                .advance(session, call.token.connection, epoch)?,
        }
        let named = body.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| TopicIdPartition::new(topic.topic_id.into(), it.partition_index))
        });
        let forgotten = body
            .forgotten_topics_data
            .iter()
            .filter(|_| body.share_session_epoch != OPENING_EPOCH);
        let forgotten = forgotten.flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| TopicIdPartition::new(topic.topic_id.into(), *index))
        });
        let added = self.sessions.update(session, named, forgotten)?;
        let is_readable = |key: &TopicIdPartition| {
            let found = services.cluster.image().topic_by_id(key.topic_id);
            found.is_some_and(|topic| topic.partition(key.partition).is_some())
                && authorize(services, context, key.topic_id).is_ok()
        };
        if !added.is_empty()
            && self
                .sessions
                .partitions(session)
                .filter(|it| !is_readable(it))
                .nth(UNREADABLE_MAX)
                .is_some()
        {
            self.sessions.close(session);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        for partition in added.into_iter().filter(is_readable) {
            // An administrator may have changed the state while the group was empty. The write is fenced then.
            if let Ok(Some(id)) = self.table.find(
                services,
                &ShareKey {
                    group: session.group.clone(),
                    partition,
                },
            ) {
                self.table.change(id).expect("it was found").write(None);
            }
        }
        Ok(())
    }

    fn acknowledge<'a>(
        &mut self,
        services: &Services<'_>,
        context: &RequestContext,
        request: &mut Request,
        partitions: impl Iterator<Item = (TopicIdPartition, Vec<Acknowledgement<'a>>)>,
        is_renewal: bool,
    ) {
        let SessionKey { group, member } = &request.session;
        let (settings, now) = (self.table.settings(services, group), services.now.instant);
        for (partition, batches) in partitions.filter(|(_, batches)| !batches.is_empty()) {
            let mut apply = || -> Result<(), Failure> {
                authorize(services, context, partition.topic_id).map_err(|error| (error, None))?;
                if !Acknowledgement::are_valid(&batches, is_renewal) {
                    return Err((ErrorCode::InvalidRequest, None));
                }
                let key = ShareKey {
                    group: Arc::clone(group),
                    partition,
                };
                let id = self
                    .table
                    .find(services, &key)
                    .map_err(|error| (error, None))?;
                let loaded = id
                    .and_then(|id| self.table.change(id))
                    .ok_or((ErrorCode::UnknownTopicOrPartition, None))?;
                let window = loaded
                    .window_mut()
                    .ok_or((ErrorCode::InvalidRecordState, None))?;
                window
                    .acknowledge(member, &batches, now, &settings)
                    .map_err(|(error, message)| (error, Some(message)))?;
                loaded.write(Some((self.last_request, Wait::Acknowledgement)));
                loaded.used_at = now;
                self.totals.count(&batches);
                Ok(())
            };
            request.results.acknowledge(partition, apply());
        }
    }

    fn start_search(
        &mut self,
        services: &Services<'_>,
        context: &RequestContext,
        request: &mut Request,
        epoch: i32,
        mut limits: Limits,
    ) {
        if self.table.has_quarantined(&request.session.group) {
            let soon = services.now.instant.plus_millis(quarantine::WAIT_MS);
            limits.deadline = limits.deadline.min(soon);
        }
        let mut partitions = self.sessions.rotate(&request.session);
        partitions.retain(|partition| {
            if epoch == OPENING_EPOCH {
                request.results.name(*partition);
            }
            authorize(services, context, partition.topic_id)
                .inspect_err(|error| request.results.fail(*partition, *error))
                .is_ok()
        });
        if !partitions.is_empty() && limits.max_records > 0 && limits.max_bytes > 0 {
            let keys = partitions.into_iter().map(|partition| ShareKey {
                group: request.session.group.clone(),
                partition,
            });
            request.search = Some(Search::new(self.last_request, keys, limits));
            request.session_id = self.sessions.id(&request.session);
        }
    }
}
