//! Counts the errors in responses, and reports rejected writes.

use super::{cut, millis, problems::is_routine};
use crate::{
    effect::Effect,
    event::{Event, RejectedWrite},
    frontend::{Call, Frontend, Services, TopicRef},
    protocol::{
        ApiKey, ErrorCode, KafkaString, ProduceResponse, ResponseBody, private::ClientError,
    },
};

/// The error that stands for a response.
#[derive(Clone, Copy, Debug)]
pub(in crate::frontend) struct Failure<'a> {
    pub(in crate::frontend) api: ApiKey,
    pub(in crate::frontend) error: ErrorCode,
    pub(in crate::frontend) topic: Option<TopicRef<'a>>,
    pub(in crate::frontend) message: Option<&'a str>,
}

impl Frontend {
    #[inline]
    pub(in crate::frontend) fn count_errors(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        response: &ResponseBody,
    ) {
        let mut first = None;
        response.for_each_error(|error| {
            self.count_error(call, response.api(), error);
            first = first.or_else(|| (!is_routine(error)).then_some(error));
        });
        if let Some(error) = first {
            self.explain(services, call, response, error);
        }
    }

    #[cold]
    pub(in crate::frontend) fn count_error(&mut self, call: Call, api: ApiKey, error: ErrorCode) {
        *self.usage.errors.entry((api, error)).or_default() += 1;
        if let Some(client) = self.connections.client(call.token.connection) {
            client.count(&mut self.usage, 0).errors += u64::from(!is_routine(error));
        }
    }

    #[cold]
    fn explain(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        response: &ResponseBody,
        error: ErrorCode,
    ) {
        let mut failure = Failure {
            api: response.api(),
            error,
            topic: None,
            message: None,
        };
        match response {
            ResponseBody::Produce(response) => {
                return self.explain_write(services, call, response, failure);
            }
            // A producer that may not describe its topic gets no further than this.
            ResponseBody::Metadata(response) => {
                let failed = (response.topics.iter()).find(|it| it.error_code == error.code());
                failure.topic =
                    failed.and_then(|it| Some(TopicRef::Name(it.name.as_ref()?.as_str())));
            }
            _ => {}
        }
        self.note_failure(services, call, failure);
    }

    fn explain_write(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        response: &ProduceResponse,
        failure: Failure<'_>,
    ) {
        let failed = response.topics.iter().find_map(|topic| {
            let mut partitions = topic.partitions.iter();
            Some((topic, partitions.find(|it| it.error_code == failure.error)?))
        });
        let (topic, partition) = failed.expect("the error is from this response");

        // The message of a batch only says that some of its records are invalid.
        let of_record = (partition.record_errors.first()).and_then(|it| it.message.as_ref());
        let message = of_record.or(partition.error_message.as_ref());
        let topic = TopicRef::new(&topic.name, &topic.topic_id, topic.name.is_empty());
        let failure = Failure {
            topic: Some(topic),
            message: message.map(KafkaString::as_str),
            ..failure
        };

        let Some(error) = self.note_failure(services, call, failure).cloned() else {
            return;
        };
        let client = self.connections.client(call.token.connection);
        let write = RejectedWrite {
            client: client.expect("it has the error").name.clone(),
            host: call.client,
            partition: partition.index,
            error,
        };
        let event = Event::WriteRejected(Box::new(write));
        services.outputs.push_back(Effect::Event(event));
    }

    /// Keeps a client's last error. Returns it, unless it is routine or the connection is no client's.
    #[cold]
    pub(in crate::frontend) fn note_failure(
        &mut self,
        services: &Services<'_>,
        call: Call,
        failure: Failure<'_>,
    ) -> Option<&ClientError> {
        let client = self.connections.client(call.token.connection);
        let client = client.filter(|_| !is_routine(failure.error))?;
        let topic = (failure.topic).and_then(|it| it.name(services.cluster.image()).ok());

        let problem = self.usage.problems.update(&client.name, call.client);
        Some(problem.error.insert(ClientError {
            api: failure.api.spec().name.to_owned(),
            error: failure.error.name().to_owned(),
            topic: topic.map(cut),
            message: failure.message.map(cut),
            at_ms: millis(services.now.instant),
        }))
    }
}
