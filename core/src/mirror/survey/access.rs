//! Reads how a source decides who may do what: its ACLs, and what it does about a resource that has none.
//!
//! The broker that has listed the topics is asked afterwards, so it knows the ACLs that preceded them. A second broker must list
//! the same ACLs, because one with stale metadata would undo a revocation, or leave a DENY out.

use super::{Job, Queue, Reading};
use crate::{
    acl::{Acl, AclOrigin, Acls, KAFKA_SUBNETS, LITERAL, PREFIXED, Resource, SUBNETS_LEVEL},
    client::source::{SourceClient, SourceResponse, api_versions},
    config::broker_keys,
    controller::{decide::invalid_topic_name, image::ResourceKind, records::METADATA_VERSION},
    ids::NodeId,
    protocol::{
        ErrorCode,
        messages::{
            ApiVersionsRequestData, DescribeAclsRequestData, DescribeAclsResponseData,
            DescribeConfigsRequestData, DescribeConfigsResource, DescribeConfigsResult,
        },
        private::linking::NoteKind,
        text,
    },
    time::Instant,
};

pub(super) const OPEN_WITHOUT_ACL: &str = broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name();
const SUPER_USERS: &str = broker_keys::SUPER_USERS.name();
/// In a filter, matches every code.
const ANY: i8 = 1;
const PROBES_MAX: usize = 100;

#[derive(Debug)]
pub(super) enum AccessJob {
    Acls,
    Features,
    /// Also asks for these topics, which have ACLs: a refusal shows that the link's user is no super user.
    Settings(Vec<String>),
}

impl AccessJob {
    pub(super) fn send(
        &self,
        now: Instant,
        client: &mut SourceClient,
        node: NodeId,
    ) -> Option<u64> {
        match self {
            Self::Acls => client.send(now, node, i16::MAX, |_| DescribeAclsRequestData {
                resource_type_filter: ANY,
                resource_name_filter: None,
                pattern_type_filter: ANY,
                principal_filter: None,
                host_filter: None,
                operation: ANY,
                permission_type: ANY,
                ..Default::default()
            }),
            Self::Features => client.send(now, node, i16::MAX, |_| api_versions()),
            Self::Settings(topics) => {
                let resource = |kind: ResourceKind, name: &str| DescribeConfigsResource {
                    resource_type: kind.code(),
                    resource_name: text(name),
                    configuration_keys: Some(vec![text(OPEN_WITHOUT_ACL), text(SUPER_USERS)]),
                    ..Default::default()
                };
                let mut resources = vec![resource(ResourceKind::Broker, &node.to_string())];
                resources.extend(topics.iter().map(|it| resource(ResourceKind::Topic, it)));
                let request = DescribeConfigsRequestData::default().with_resources(resources);
                client.send(now, node, i16::MAX, |_| request)
            }
        }
    }
}

/// What a source does about a resource without an ACL, if the link's user can see that resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WithoutAcl {
    Open,
    Closed,
    /// Kafka hides the setting's value, and the link's user may be a super user, who sees the resource either way.
    Hidden,
}

/// A source with an authorizer.
#[derive(Debug)]
pub(super) struct Guarded {
    pub(super) acls: Acls,
    pub(super) origin: AclOrigin,
    pub(super) without_acl: WithoutAcl,
}

#[derive(Debug)]
pub(super) enum SourceAccess {
    /// It has no authorizer.
    Open,
    Guarded(Guarded),
    /// It withholds its ACLs, for this reason.
    Unreadable(String),
    /// This survey has no verified response.
    Unknown,
}

/// One broker's response to DescribeAcls.
#[derive(Debug, PartialEq, Eq)]
enum Listing {
    NoAuthorizer,
    Acls(Acls),
    Rejected(String),
}

#[derive(Debug, Default)]
pub(super) struct Access {
    requested: usize,
    listings: Vec<Listing>,
    origin: Option<AclOrigin>,
    without_acl: Option<WithoutAcl>,
}

impl Access {
    pub(super) fn queue_jobs(&mut self, first: NodeId, second: Option<NodeId>, queue: &mut Queue) {
        for node in std::iter::once(first).chain(second) {
            self.requested += 1;
            queue.push(node, Job::Access(AccessJob::Acls));
        }
    }

    pub(super) fn on_unsupported(&mut self) {
        let reason = "the source does not support DescribeAcls".to_owned();
        self.listings.push(Listing::Rejected(reason));
    }

    /// Returns `None` if the response is malformed.
    pub(super) fn on_response(
        &mut self,
        (node, job): (NodeId, &AccessJob),
        response: &SourceResponse,
        queue: &mut Queue,
    ) -> Option<()> {
        match job {
            AccessJob::Acls => {
                let listing = Listing::new(&response.decode::<DescribeAclsRequestData>()?);
                if let (Listing::Acls(acls), []) = (&listing, self.listings.as_slice()) {
                    queue.push(node, Job::Access(AccessJob::Features));
                    queue.push(node, Job::Access(AccessJob::Settings(probes(acls))));
                }
                self.listings.push(listing);
            }
            AccessJob::Features => {
                let body = response.decode::<ApiVersionsRequestData>()?;
                let features = (body.error_code == 0).then_some(body.supported_features)?;
                let supports = |(name, level): (&str, i16)| {
                    let mut features = features.iter();
                    features.any(|it| it.name.as_str() == name && it.max_version >= level)
                };
                let is_seedlog = supports((METADATA_VERSION, 0));
                self.origin = Some(AclOrigin {
                    is_seedlog,
                    matches_subnets: supports(match is_seedlog {
                        true => (METADATA_VERSION, SUBNETS_LEVEL.cast_signed()),
                        false => KAFKA_SUBNETS,
                    }),
                });
            }
            AccessJob::Settings(_) => {
                let results = response.decode::<DescribeConfigsRequestData>()?.results;
                self.without_acl = Some(without_acl(&results)?);
            }
        }
        Some(())
    }

    /// `is_restricted` says that the source has shown the link's user to lack some right.
    pub(super) fn finish(mut self, is_restricted: bool, reading: &mut Reading) -> SourceAccess {
        // The survey has noted each lost request.
        let is_complete = self.listings.len() == self.requested;
        let Some(listing) = self.listings.pop().filter(|_| is_complete) else {
            return SourceAccess::Unknown;
        };
        if self.listings.iter().any(|other| *other != listing) {
            let text = "two brokers of the source list different ACLs".to_owned();
            reading.notes.add(NoteKind::Unreachable, text);
            reading.lacks_topics = true;
            return SourceAccess::Unknown;
        }

        match (listing, self.origin.zip(self.without_acl)) {
            (Listing::NoAuthorizer, _) => SourceAccess::Open,
            (Listing::Rejected(reason), _) => SourceAccess::Unreadable(reason),
            (Listing::Acls(_), None) => SourceAccess::Unknown,
            (Listing::Acls(acls), Some((origin, without_acl))) => SourceAccess::Guarded(Guarded {
                acls,
                origin,
                without_acl: match without_acl {
                    WithoutAcl::Hidden if is_restricted => WithoutAcl::Open,
                    known => known,
                },
            }),
        }
    }
}

impl Listing {
    fn new(response: &DescribeAclsResponseData) -> Self {
        match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {}
            ErrorCode::SecurityDisabled => return Self::NoAuthorizer,
            ErrorCode::ClusterAuthorizationFailed => {
                let reason = "give the link's user Describe on the source's cluster";
                return Self::Rejected(reason.to_owned());
            }
            code => return Self::Rejected(format!("the source responds with {code}")),
        }

        let mut acls = Acls::default();
        for resource in &response.resources {
            // Nothing says to which resources such an ACL applies.
            if !matches!(resource.pattern_type, LITERAL | PREFIXED) {
                return Self::Rejected("one has an unknown pattern type".to_owned());
            }
            for entry in &resource.acls {
                let acl = Acl {
                    resource_type: resource.resource_type,
                    pattern_type: resource.pattern_type,
                    name: resource.resource_name.to_string().into(),
                    principal: entry.principal.to_string().into(),
                    host: entry.host.to_string().into(),
                    operation: entry.operation,
                    permission_type: entry.permission_type,
                };
                acls.set(acl, true);
            }
        }
        Self::Acls(acls)
    }
}

fn probes(acls: &Acls) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for acl in acls.all() {
        if acl.resource_type == Resource::Topic as i8
            && names.len() < PROBES_MAX
            && names.iter().all(|name| *name != acl.name)
            && invalid_topic_name(&acl.name).is_none()
        {
            names.push(acl.name.to_string());
        }
    }
    names
}

/// Kafka lists the two settings only if they are set, and hides their values. But only a super user can see a resource without an
/// ACL where the setting is false, so for any other user, those that it sees are open.
fn without_acl(results: &[DescribeConfigsResult]) -> Option<WithoutAcl> {
    let rejections = [
        ErrorCode::ClusterAuthorizationFailed,
        ErrorCode::TopicAuthorizationFailed,
    ];
    let is_rejected = |code| results.iter().any(|it| it.error_code == code);
    let is_restricted = rejections.map(ErrorCode::code).into_iter().any(is_rejected);

    let broker = (results.iter()).find(|it| it.resource_type == ResourceKind::Broker.code())?;
    let is_listed = broker.error_code == 0;
    let setting = |name| broker.configs.iter().find(|it| it.name.as_str() == name);
    Some(match setting(OPEN_WITHOUT_ACL).map(|it| &it.value) {
        Some(Some(value)) if value.as_str().trim().eq_ignore_ascii_case("true") => WithoutAcl::Open,
        Some(Some(_)) => WithoutAcl::Closed,
        None if is_listed => WithoutAcl::Closed,
        _ if is_restricted || is_listed && setting(SUPER_USERS).is_none() => WithoutAcl::Open,
        _ => WithoutAcl::Hidden,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_counts_only_if_both_brokers_have_sent_the_same() {
        let none = || Listing::Acls(Acls::default());
        for (listings, is_verified) in [
            (vec![none(), none()], true),
            (vec![none(), Listing::NoAuthorizer], false),
            (vec![none()], false),
        ] {
            let access = Access {
                requested: 2,
                listings,
                origin: Some(AclOrigin {
                    is_seedlog: false,
                    matches_subnets: true,
                }),
                without_acl: Some(WithoutAcl::Closed),
            };
            let found = access.finish(false, &mut Reading::default());
            assert_eq!(
                !matches!(found, SourceAccess::Unknown),
                is_verified,
                "{found:?}"
            );
        }
    }
}
