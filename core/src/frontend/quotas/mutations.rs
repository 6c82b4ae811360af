//! `controller_mutation_rate`: the partitions that a client may create and delete per second (KIP-599).
//!
//! The node that receives a request enforces it, because the controller does not learn the client id.

use std::collections::BTreeMap;

use super::{Buckets, Quota, THROTTLE_MAX, delay};
use crate::{
    config::broker_keys,
    controller::image::{MetadataImage, QuotaKey, TopicImage},
    frontend::{
        Call, Frontend, RequestContext, Services, TopicRef,
        authorize::{merge, rejection},
    },
    protocol::{ErrorCode, KafkaString, RequestBody, ResponseBody, messages as m},
    time::Instant,
};

/// The controller creates no more at once, and a client that disconnects gets no refund.
const CHARGE_MAX: i32 = 10_000;

/// What the quota has decided about the topics of one request.
#[derive(Debug)]
pub(in crate::frontend) struct Mutations {
    quota: Quota,
    /// The request's version knows THROTTLING_QUOTA_EXCEEDED. An older one succeeds, and only its connection is muted.
    is_strict: bool,
    /// Its connection has waited out an overdraft, so one topic is admitted even if others have taken the new credit.
    has_turn: bool,
    charged: BTreeMap<String, i32>,
    has_rejected: bool,
    rejected: Option<ResponseBody>,
}

impl Mutations {
    const fn new(quota: Quota, is_strict: bool) -> Self {
        Self {
            quota,
            is_strict,
            has_turn: false,
            charged: BTreeMap::new(),
            has_rejected: false,
            rejected: None,
        }
    }

    /// Any credit admits a topic, however large. The controller must see a repeated or invalid one, to reject it.
    fn admits(&mut self, buckets: &mut Buckets, now: Instant, name: &str, partitions: i32) -> bool {
        if partitions <= 0 || self.charged.contains_key(name) {
            return true;
        }
        let has_turn = std::mem::take(&mut self.has_turn);
        if self.is_strict && !has_turn && buckets.overdraft(self.quota, now).as_millis() > 0 {
            self.has_rejected = true;
            return false;
        }
        let partitions = partitions.min(CHARGE_MAX);
        buckets.charge(self.quota, partitions.into(), now);
        self.charged.insert(name.to_owned(), partitions);
        true
    }

    fn refund_if_failed(
        &mut self,
        buckets: &mut Buckets,
        now: Instant,
        name: &KafkaString,
        code: i16,
    ) {
        // A change that has timed out may still be committed.
        if code != 0
            && code != ErrorCode::RequestTimedOut.code()
            && let Some(count) = self.charged.remove(name.as_str())
        {
            buckets.refund(self.quota, count.into(), now);
        }
    }
}

fn default_partitions(services: &Services<'_>) -> i32 {
    let count = services.cluster.layers().get(broker_keys::NUM_PARTITIONS);
    count.and_then(|it| i32::try_from(it).ok()).unwrap_or(1)
}

/// Moves the topics that are not admitted, with their numbers of partitions, to a request of their own.
fn split(
    image: &MetadataImage,
    default: i32,
    body: &mut RequestBody,
    mut admits: impl FnMut(&str, i32) -> bool,
) -> RequestBody {
    let existing = |name: &str| image.topic(name).map(|it| TopicImage::partition_count(it));
    match body {
        RequestBody::CreateTopics(request) => {
            let topics = request.topics.extract_if(.., |it| {
                let count = match (it.assignments.len(), it.num_partitions) {
                    (0, -1) => default,
                    (0, count) => count,
                    (count, _) => i32::try_from(count).unwrap_or(i32::MAX),
                };
                existing(it.name.as_str()).is_none() && !admits(it.name.as_str(), count)
            });
            RequestBody::CreateTopics(
                m::CreateTopicsRequestData::default().with_topics(topics.collect()),
            )
        }
        RequestBody::CreatePartitions(request) => {
            let topics = request.topics.extract_if(.., |it| {
                existing(it.name.as_str())
                    .is_some_and(|count| !admits(it.name.as_str(), it.count.saturating_sub(count)))
            });
            RequestBody::CreatePartitions(
                m::CreatePartitionsRequestData::default().with_topics(topics.collect()),
            )
        }
        RequestBody::DeleteTopics(request) => {
            let mut rejects = |name: &str| !admits(name, existing(name).unwrap_or(0));
            let names = request
                .topic_names
                .extract_if(.., |it| rejects(it.as_str()))
                .collect();
            let topics = request.topics.extract_if(.., |it| match &it.name {
                Some(name) => rejects(name.as_str()),
                None => TopicRef::Id(it.topic_id.into())
                    .name(image)
                    .is_ok_and(&mut rejects),
            });
            RequestBody::DeleteTopics(
                m::DeleteTopicsRequestData::default()
                    .with_topic_names(names)
                    .with_topics(topics.collect()),
            )
        }
        other => unreachable!("{} changes no partitions", other.api()),
    }
}

/// Returns each topic of a response with its error code.
fn results(response: &ResponseBody) -> Vec<(&KafkaString, i16)> {
    match response {
        ResponseBody::CreateTopics(it) => it
            .topics
            .iter()
            .map(|it| (&it.name, it.error_code))
            .collect(),
        ResponseBody::CreatePartitions(it) => it
            .results
            .iter()
            .map(|it| (&it.name, it.error_code))
            .collect(),
        ResponseBody::DeleteTopics(it) => it
            .responses
            .iter()
            .filter_map(|it| Some((it.name.as_ref()?, it.error_code)))
            .collect(),
        _ => Vec::new(),
    }
}

/// Charges the topics of an authorized request, and removes those that exceed the quota.
pub(in crate::frontend) fn limit(
    frontend: &mut Frontend,
    services: &Services<'_>,
    call: Call,
    context: &RequestContext,
    body: &mut RequestBody,
) {
    let strict_since = match body {
        RequestBody::CreateTopics(it) if !it.validate_only => 6,
        RequestBody::CreatePartitions(it) if !it.validate_only => 3,
        RequestBody::DeleteTopics(_) => 5,
        _ => return,
    };
    let (image, now) = (services.cluster.image(), services.now.instant);
    let Some(quota) =
        Quota::of(image, context, QuotaKey::MUTATIONS).filter(|_| call.envelope.is_none())
    else {
        return;
    };
    let mut mutations = Mutations::new(quota, call.version >= strict_since);
    mutations.has_turn = (frontend.connections).set_mutation_turn(call.token.connection, false);
    let rest = split(image, default_partitions(services), body, |name, count| {
        mutations.admits(&mut frontend.quotas.mutations, now, name, count)
    });
    mutations.rejected = mutations
        .has_rejected
        .then(|| rejection(rest, call.version, ErrorCode::ThrottlingQuotaExceeded));
    if let Some(amendments) = frontend.connections.amendments(call.token) {
        amendments.mutations = Some(Box::new(mutations));
    }
}

/// Refunds the topics that the controller has rejected, and adds those that it has not seen.
pub(in crate::frontend) fn settle(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    mut mutations: Mutations,
    response: &mut ResponseBody,
) {
    let (buckets, now) = (&mut frontend.quotas.mutations, services.now.instant);
    for (name, code) in results(response) {
        mutations.refund_if_failed(buckets, now, name, code);
    }
    if mutations.rejected.is_some() || !mutations.is_strict && !mutations.charged.is_empty() {
        let overdraft = buckets.overdraft(mutations.quota, now);
        let time = overdraft.min(THROTTLE_MAX);
        delay(frontend, services, call, mutations.quota, time);
        // All rejected clients come back at the same time, and the fastest would win every time.
        let has_turn = mutations.rejected.is_some() && time == overdraft;
        (frontend.connections).set_mutation_turn(call.token.connection, has_turn);
    }
    if let Some(rejected) = mutations.rejected {
        merge(response, rejected);
    }
}

/// Charges the topics that a Metadata request creates. One without credit stays unknown, and the client asks again.
pub(in crate::frontend) fn limit_auto_creation(
    frontend: &mut Frontend,
    services: &Services<'_>,
    call: Call,
    context: &RequestContext,
    names: &mut Vec<String>,
) {
    if !names.is_empty()
        && let Some(quota) = Quota::of(services.cluster.image(), context, QuotaKey::MUTATIONS)
    {
        let (buckets, now) = (&mut frontend.quotas.mutations, services.now.instant);
        let (mut mutations, count) = (Mutations::new(quota, true), default_partitions(services));
        names.retain(|name| mutations.admits(buckets, now, name, count));
        if let Some(amendments) = frontend.connections.amendments(call.token) {
            amendments.mutations = Some(Box::new(mutations));
        }
    }
}

/// Refunds failed automatic creations. Clients repeat them, which would leave no credit for other topics.
pub(in crate::frontend) fn settle_auto_creation(
    frontend: &mut Frontend,
    now: Instant,
    call: Call,
    response: &m::CreateTopicsResponseData,
) {
    let amendments = frontend.connections.amendments(call.token);
    if let Some(mutations) = amendments.and_then(|it| it.mutations.as_mut()) {
        for topic in &response.topics {
            mutations.refund_if_failed(
                &mut frontend.quotas.mutations,
                now,
                &topic.name,
                topic.error_code,
            );
        }
    }
}
