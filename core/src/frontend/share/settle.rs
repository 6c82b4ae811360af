//! Runs the share fetches, and sends their responses.

use crate::{
    frontend::{Call, Frontend, Services, TopicRef, quotas, usage::Flow},
    ids::TopicIdPartition,
    protocol::{FetchRecords, KafkaUuid, ResponseBody, encode_share_fetch_response},
    share::{ShareKey, StateOp},
    storage::Part,
};

impl Frontend {
    /// Does all pending work of share fetches; returns the operations for the share coordinators.
    pub(crate) fn settle_shares(
        &mut self,
        services: &mut Services<'_>,
    ) -> Vec<(u64, ShareKey, StateOp)> {
        while self.shares.work(services) || !self.shares.complete.is_empty() {
            for (id, mut request) in std::mem::take(&mut self.shares.complete) {
                let call = request.call;
                if !self.connections.is_open(call.token.connection) {
                    request.session_id = None;
                }
                self.shares.deliver(services, id, &mut request);
                let record_bytes = request.results.record_bytes();
                let records = request.results.take_records();
                let throttle_ms = request.quota.map_or(0, |quota| {
                    self.throttle(services, call, quota, record_bytes)
                });
                let lock_ms = self
                    .shares
                    .table
                    .settings(services, &request.session.group)
                    .lock_ms;
                let response = request.into_response(
                    services,
                    &self.listener_name(call.token.connection),
                    lock_ms,
                    throttle_ms,
                );
                self.respond_to_share(services, call, response, records);
            }
        }
        while let Some(topic) = self.shares.dead_letters.poll_missing_topic() {
            self.create_own_topic(services, topic);
        }
        self.shares.table.take_ops(services)
    }

    fn respond_to_share(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        mut body: ResponseBody,
        (partitions, records): (Vec<TopicIdPartition>, Vec<Vec<Part>>),
    ) {
        if !matches!(body, ResponseBody::ShareFetch(_)) {
            return self.respond(services, call, body);
        }
        let has_request_quota = self.amend(services, call, &mut body);
        self.count_errors(services, call, &body);
        let ResponseBody::ShareFetch(response) = body else {
            unreachable!("an amendment keeps the API");
        };

        let gap = |topic: KafkaUuid, index: i32| {
            let found = partitions.binary_search(&TopicIdPartition::new(topic.into(), index));
            found.map_or_default(|at| FetchRecords {
                slot: u32::try_from(at).expect("a request names fewer partitions"),
                len: records[at].iter().map(Part::len).sum(),
            })
        };
        for topic in &response.responses {
            for it in topic
                .partitions
                .iter()
                .filter(|it| !it.acquired_records.is_empty())
            {
                let acquired = it.acquired_records.iter();
                let count = acquired
                    .map(|it| it.last_offset - it.first_offset + 1)
                    .sum();
                let size = (gap(topic.topic_id, it.partition_index).len, count);
                if let Ok(slot) =
                    services.slot(&TopicRef::Id(topic.topic_id.into()), it.partition_index)
                {
                    (self.usage.topics).count(services.partitions, slot, Flow::Consumed, size);
                }
            }
        }

        match encode_share_fetch_response(call.version, call.correlation_id, &response, &gap) {
            Ok(frame) => {
                if has_request_quota {
                    quotas::requests::charge_response(self, services, call, frame.len);
                }
                self.send_records(services, call, frame, records);
            }
            Err(error) => self.close(services.outputs, call.token, error.to_string()),
        }
    }
}
