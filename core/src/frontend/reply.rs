//! Turns the controller's results into responses to clients.

use std::{collections::BTreeMap, convert::identity};

use super::{Frontend, Services, alter_configs, find_coordinator, metadata, quotas::mutations};
use crate::{
    cluster::ReplyTo,
    controller::{
        AnyReply, ControllerReply,
        decide::{case_collision, legacy_result},
        image::MetadataImage,
    },
    protocol::{ErrorCode, ResponseBody, messages::CreateTopicsResponseData},
};

impl Frontend {
    /// Runs once the change is committed and visible in this broker's metadata.
    pub(crate) fn on_reply(&mut self, services: &mut Services<'_>, to: ReplyTo, reply: AnyReply) {
        let call = match to {
            ReplyTo::Call(call) => call,
            ReplyTo::AlterConfigs(call, rejected) => {
                return match reply {
                    AnyReply::Response(ResponseBody::AlterConfigs(mut response)) => {
                        alter_configs::complete(&mut response.responses, rejected, legacy_result);
                        self.respond(services, call, response);
                    }
                    AnyReply::Public(ControllerReply::AlterConfigs(mut response)) => {
                        alter_configs::complete(&mut response.responses, rejected, identity);
                        self.respond(services, call, response);
                    }
                    _ => self.on_reply(services, ReplyTo::Call(call), reply),
                };
            }
            ReplyTo::InternalTopic(_, name) => {
                return find_coordinator::on_created(self, services, &name, &reply);
            }
            ReplyTo::Metadata(waiting) => {
                let (call, request) = *waiting;
                let rejected = match reply {
                    AnyReply::Public(ControllerReply::CreateTopics(response)) => {
                        let body = ResponseBody::CreateTopics(response.clone());
                        self.audit.finish(services, call.token, Some(&body));
                        mutations::settle_auto_creation(
                            self,
                            services.now.instant,
                            call,
                            &response,
                        );
                        denied(services.cluster.image(), &response)
                    }
                    _ => BTreeMap::new(),
                };
                return metadata::respond(self, services, call, &request, &rejected);
            }
        };
        let reply = match reply {
            AnyReply::Public(reply) => reply,
            AnyReply::Response(body) => return self.respond(services, call, body),
        };
        match reply {
            ControllerReply::CreateTopics(response) => self.respond(services, call, response),
            ControllerReply::DeleteTopics(response) => self.respond(services, call, response),
            ControllerReply::CreatePartitions(response) => self.respond(services, call, response),
            ControllerReply::AlterConfigs(response) => self.respond(services, call, response),
            ControllerReply::ElectLeaders(response) => self.respond(services, call, response),
            ControllerReply::RegisterBroker(response) => self.respond(services, call, response),
            ControllerReply::BrokerHeartbeat(response) => self.respond(services, call, response),
            ControllerReply::AlterPartition(response) => self.respond(services, call, response),
            ControllerReply::DescribeQuorum(response) => self.respond(services, call, response),
            // Closing the connection makes the client retry at the next active controller.
            ControllerReply::NotController | ControllerReply::AutoCreateTopics(_) => {
                self.audit.finish(services, call.token, None);
                let reason = "the controller resigned before it decided".to_owned();
                self.close(services.outputs, call.token, reason);
            }
        }
    }
}

/// Returns the topics that the client may not create. Metadata reports any other as invalid or as not there yet.
fn denied(
    image: &MetadataImage,
    response: &CreateTopicsResponseData,
) -> BTreeMap<String, ErrorCode> {
    let topics = response.topics.iter();
    topics
        .filter_map(|topic| {
            let (name, code) = (topic.name.as_str(), ErrorCode::from_code(topic.error_code)?);
            // A client would retry a collision until its timeout, and never learn the cause.
            let collides = code == ErrorCode::InvalidTopicException
                && case_collision(image, name, []).is_some();
            let is_final = matches!(
                code,
                ErrorCode::TopicAuthorizationFailed | ErrorCode::PolicyViolation
            );
            (collides || is_final).then(|| (name.to_owned(), code))
        })
        .collect()
}
