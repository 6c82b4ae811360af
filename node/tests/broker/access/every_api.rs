//! Every version of every API on every listener, without authentication and without permission.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    io::ErrorKind,
    path::PathBuf,
};

use bytes::Bytes;
use seedlog_core::{
    forwarding::{Principal, seal},
    protocol::{ApiKey, ErrorCode},
};
use seedlog_test_support::paths::temp_dir;

use super::*;

type Permissions = &'static [(i8, Resource)];
type Errors = fn(i16, &Bytes) -> BTreeSet<i16>;

macro_rules! rules {
    ($($request:ident [$($operation:ident $resource:ident),*])*) => {
        &[$((m::$request::API, &[$(($operation, $resource)),*], errors::<m::$request>)),*]
    };
}

/// The permissions that Kafka 4.3.1 requires, in the order in which it checks them.
const RULES: &[(ApiKey, Permissions, Errors)] = rules! {
    ApiVersionsRequestData []
    SaslHandshakeRequestData []
    SaslAuthenticateRequestData []
    CreateDelegationTokenRequestData []
    RenewDelegationTokenRequestData []
    ExpireDelegationTokenRequestData []
    DescribeDelegationTokenRequestData []
    StreamsGroupHeartbeatRequestData []
    StreamsGroupDescribeRequestData []
    StreamsGroupTopologyDescriptionUpdateRequestData []
    ListGroupsRequestData []
    ListTransactionsRequestData []
    DescribeClusterRequestData []
    ProduceRequestData [WRITE TOPIC]
    FetchRequestData [READ TOPIC]
    DescribeProducersRequestData [READ TOPIC]
    ListOffsetsRequestData [DESCRIBE TOPIC]
    MetadataRequestData [DESCRIBE TOPIC]
    OffsetForLeaderEpochRequestData [DESCRIBE TOPIC]
    DescribeTopicPartitionsRequestData [DESCRIBE TOPIC]
    CreateTopicsRequestData [CREATE TOPIC]
    DeleteTopicsRequestData [DELETE TOPIC]
    DeleteRecordsRequestData [DELETE TOPIC]
    CreatePartitionsRequestData [ALTER TOPIC]
    DescribeConfigsRequestData [DESCRIBE_CONFIGS TOPIC]
    AlterConfigsRequestData [ALTER_CONFIGS TOPIC]
    IncrementalAlterConfigsRequestData [ALTER_CONFIGS TOPIC]
    FindCoordinatorRequestData [DESCRIBE GROUP]
    DescribeGroupsRequestData [DESCRIBE GROUP]
    ConsumerGroupDescribeRequestData [DESCRIBE GROUP]
    JoinGroupRequestData [READ GROUP]
    SyncGroupRequestData [READ GROUP]
    HeartbeatRequestData [READ GROUP]
    LeaveGroupRequestData [READ GROUP]
    DeleteGroupsRequestData [DELETE GROUP]
    OffsetCommitRequestData [READ GROUP, READ TOPIC]
    OffsetFetchRequestData [DESCRIBE GROUP, DESCRIBE TOPIC]
    OffsetDeleteRequestData [DELETE GROUP, READ TOPIC]
    ConsumerGroupHeartbeatRequestData [READ GROUP, DESCRIBE TOPIC]
    ShareGroupHeartbeatRequestData [READ GROUP, DESCRIBE TOPIC]
    ShareGroupDescribeRequestData [DESCRIBE GROUP]
    ShareFetchRequestData [READ GROUP, READ TOPIC]
    DescribeShareGroupOffsetsRequestData [DESCRIBE GROUP, DESCRIBE TOPIC]
    // These three also need Read on their topics, which the `share` module tests.
    ShareAcknowledgeRequestData [READ GROUP]
    AlterShareGroupOffsetsRequestData [READ GROUP]
    DeleteShareGroupOffsetsRequestData [DELETE GROUP]
    InitProducerIdRequestData [WRITE TXN]
    EndTxnRequestData [WRITE TXN]
    AddPartitionsToTxnRequestData [WRITE TXN, WRITE TOPIC]
    AddOffsetsToTxnRequestData [WRITE TXN, READ GROUP]
    TxnOffsetCommitRequestData [WRITE TXN, READ GROUP, READ TOPIC]
    DescribeTransactionsRequestData [DESCRIBE TXN]
    DescribeAclsRequestData [DESCRIBE CLUSTER]
    DescribeLogDirsRequestData [DESCRIBE CLUSTER]
    DescribeQuorumRequestData [DESCRIBE CLUSTER]
    ListPartitionReassignmentsRequestData [DESCRIBE CLUSTER]
    DescribeUserScramCredentialsRequestData [DESCRIBE CLUSTER]
    DescribeClientQuotasRequestData [DESCRIBE_CONFIGS CLUSTER]
    ListConfigResourcesRequestData [DESCRIBE_CONFIGS CLUSTER]
    AlterClientQuotasRequestData [ALTER_CONFIGS CLUSTER]
    CreateAclsRequestData [ALTER CLUSTER]
    DeleteAclsRequestData [ALTER CLUSTER]
    ElectLeadersRequestData [ALTER CLUSTER]
    UpdateFeaturesRequestData [ALTER CLUSTER]
    AlterPartitionReassignmentsRequestData [ALTER CLUSTER]
    AlterReplicaLogDirsRequestData [ALTER CLUSTER]
    UnregisterBrokerRequestData [ALTER CLUSTER]
    UnregisterControllerRequestData [ALTER CLUSTER]
    AddRaftVoterRequestData [ALTER CLUSTER]
    RemoveRaftVoterRequestData [ALTER CLUSTER]
    AlterUserScramCredentialsRequestData [ALTER CLUSTER]
    WriteTxnMarkersRequestData [CLUSTER_ACTION CLUSTER]
    InitializeShareGroupStateRequestData [CLUSTER_ACTION CLUSTER]
    ReadShareGroupStateRequestData [CLUSTER_ACTION CLUSTER]
    WriteShareGroupStateRequestData [CLUSTER_ACTION CLUSTER]
    DeleteShareGroupStateRequestData [CLUSTER_ACTION CLUSTER]
    ReadShareGroupStateSummaryRequestData [CLUSTER_ACTION CLUSTER]
    EnvelopeRequestData [CLUSTER_ACTION CLUSTER]
    AlterPartitionRequestData [CLUSTER_ACTION CLUSTER]
    BrokerRegistrationRequestData [CLUSTER_ACTION CLUSTER]
    BrokerHeartbeatRequestData [CLUSTER_ACTION CLUSTER]
    AllocateProducerIdsRequestData [CLUSTER_ACTION CLUSTER]
    AssignReplicasToDirsRequestData [CLUSTER_ACTION CLUSTER]
    VoteRequestData [CLUSTER_ACTION CLUSTER]
    BeginQuorumEpochRequestData [CLUSTER_ACTION CLUSTER]
    EndQuorumEpochRequestData [CLUSTER_ACTION CLUSTER]
    FetchSnapshotRequestData [CLUSTER_ACTION CLUSTER]
    UpdateRaftVoterRequestData [CLUSTER_ACTION CLUSTER]
};

/// Collects the non-zero error codes at any depth of a response.
fn errors<R: ClientRequest<Response: Debug>>(version: i16, frame: &Bytes) -> BTreeSet<i16> {
    let response = format!("{:?}", decode_response::<R>(version, frame).unwrap().1);
    let codes = response
        .split("error_code: ")
        .skip(1)
        .map(|rest| rest.split_once(',').unwrap().0.parse().unwrap());
    codes.filter(|code| *code != 0).collect()
}

#[derive(Clone, Copy, Debug)]
struct Case {
    api: ApiKey,
    version: i16,
    listener: Listener,
    needs: Permissions,
    errors: Errors,
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for &api in ApiKey::ALL {
        let rule = RULES.iter().find(|rule| rule.0 == api);
        let &(_, needs, errors) = rule.unwrap_or_else(|| panic!("{api} has no authorization rule"));
        for listener in [Listener::Broker, Listener::Controller] {
            for version in api.spec().served.min..=api.spec().served.max {
                let needs = match (api, listener, version) {
                    (ApiKey::Fetch, Listener::Controller, _)
                    | (ApiKey::AddPartitionsToTxn, _, 4..) => &[(CLUSTER_ACTION, CLUSTER)],
                    (ApiKey::DescribeCluster, Listener::Controller, _) => &[(ALTER, CLUSTER)],
                    _ => needs,
                };
                cases.extend(api.serves_on(listener).then_some(Case {
                    api,
                    version,
                    listener,
                    needs,
                    errors,
                }));
            }
        }
    }
    cases
}

impl Case {
    fn frame(&self, node: &Node, style: Style) -> Vec<u8> {
        Generator::run(self.api, self.version, style, node.topic_ids).frame
    }

    fn send(&self, node: &Node, style: Style) -> Bytes {
        let mut connection = node.login(self.listener, "alice");
        connection.send_bytes(&self.frame(node, style)).unwrap();
        connection
            .read_frame()
            .unwrap_or_else(|error| panic!("{self:?}: {error}\n{}", node.log()))
            .into()
    }

    fn assert_denied(&self, response: &Bytes, (_, _, code): Resource) {
        let has_no_error_field = matches!(
            (self.api, self.listener, self.version),
            (ApiKey::DescribeLogDirs, _, ..=2) | (ApiKey::Fetch, Listener::Controller, ..=6)
        );
        if has_no_error_field {
            assert!(response.len() <= 12, "{self:?}: the response is not empty");
        } else {
            assert_eq!(
                (self.errors)(self.version, response),
                [code].into(),
                "{self:?}"
            );
        }
    }

    fn denials(&self, response: &Bytes) -> BTreeSet<i16> {
        &(self.errors)(self.version, response) & &[TOPIC.2, GROUP.2, CLUSTER.2, TXN.2].into()
    }
}

/// Returns the content of all logs, which include the metadata, groups and transactions.
fn stored(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    // A record reaches its segment up to a second after its acknowledgement.
    let mut before = segments(dir);
    loop {
        std::thread::sleep(std::time::Duration::from_millis(1_500));
        let after = segments(dir);
        if after == before {
            return after;
        }
        before = after;
    }
}

fn segments(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let list = |dir: PathBuf| {
        fs::read_dir(dir)
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
    };
    let logs = list(dir.join("data"))
        .flat_map(list)
        .filter(|path| path.extension().is_some_and(|it| it == "log"));
    logs.map(|path| (path.clone(), fs::read(path).unwrap()))
        .filter(|(_, bytes)| !bytes.is_empty())
        .collect()
}

#[test]
fn unauthenticated_requests_close_the_connection_and_store_nothing() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "allow.everyone.if.no.acl.found=true");
    let before = stored(dir.path());
    for case in cases() {
        let mut connection = node.connect(case.listener);
        connection
            .send_bytes(&case.frame(&node, Style::Valid(0)))
            .unwrap();
        match (
            case.api,
            connection.read_frame().map_err(|error| error.kind()),
        ) {
            (ApiKey::ApiVersions | ApiKey::SaslHandshake, response) => {
                assert!(response.is_ok(), "{case:?}")
            }
            (_, response) => assert!(
                matches!(
                    response,
                    Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)
                ),
                "{case:?}: {response:?}"
            ),
        }
    }
    assert!(!before.is_empty() && stored(dir.path()) == before);
}

#[test]
fn unauthorized_requests_get_the_error_of_kafka_and_store_nothing() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    let before = stored(dir.path());
    for case in cases() {
        let response = case.send(&node, Style::Both);
        match case.needs.first() {
            Some((_, resource)) => case.assert_denied(&response, *resource),
            None => assert_eq!(case.denials(&response), [].into(), "{case:?}"),
        }
        assert!(segments(dir.path()) == before, "{case:?}");
    }
    assert!(stored(dir.path()) == before);
    assert!(
        node.send::<m::ListGroupsRequestData>("admin", 0, Style::Valid(0))
            .groups
            .is_empty()
    );
    let words = [
        "denied request",
        "Produce",
        "User:alice",
        "127.0.0.1",
        "Write",
        "Topic:orders0",
    ];
    eventually("a log line", || {
        node.log()
            .lines()
            .any(|line| words.iter().all(|word| line.contains(word)))
            .then_some(())
    });
}

#[test]
fn forwarded_requests_are_authorized_as_the_original_client() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    node.grant(&[(ALL, CLUSTER), (ALL, TOPIC)]);
    let before = stored(dir.path());
    let mut broker = node.login(Listener::Controller, "admin");
    let mut forwarded = BTreeSet::new();
    for case in cases()
        .iter()
        .filter(|case| case.listener == Listener::Broker)
    {
        // The addresses are only data in the envelope.
        for (name, host) in [("bob", [127, 0, 0, 1]), ("alice", [192, 0, 2, 1])] {
            let principal = Principal {
                name: name.to_owned(),
                ..Principal::anonymous()
            };
            let frame = Bytes::from(case.frame(&node, Style::Valid(0))).slice(4..);
            let response = broker
                .call(0, &seal(frame, &principal, host.into()).unwrap())
                .unwrap();
            if response.error_code == 0 {
                case.assert_denied(&response.response_data.unwrap(), case.needs[0].1);
                forwarded.insert(case.api);
            }
        }
    }
    assert!(forwarded.len() >= 17, "{forwarded:?}");
    assert!(stored(dir.path()) == before);
}

#[test]
fn each_permission_is_necessary_and_together_they_suffice() {
    let dir = temp_dir();
    let mut node = Node::start(dir.path(), "");
    let mut cases = cases();
    cases.retain(|case| !case.needs.is_empty());
    for versions in
        cases.chunk_by(|a, b| (a.api, a.listener, a.needs) == (b.api, b.listener, b.needs))
    {
        let needs = versions[0].needs;
        node.create_topics();
        for (at, &(operation, resource)) in needs.iter().enumerate() {
            let mut weaker = needs.to_vec();
            weaker[at].0 = if operation == DESCRIBE {
                DESCRIBE_CONFIGS
            } else {
                DESCRIBE
            };
            node.grant(&weaker);
            for case in versions {
                case.assert_denied(&case.send(&node, Style::Valid(0)), resource);
            }
        }
        node.grant(needs);
        // Describing a group that has an assignment would also need its topics.
        if versions[0].api == ApiKey::ConsumerGroupDescribe {
            node.grant(&[needs[0], (DESCRIBE, TOPIC)]);
        }
        let newest = versions.last().unwrap();
        assert_eq!(
            newest.denials(&newest.send(&node, Style::Valid(0))),
            [].into(),
            "{newest:?}"
        );
    }
}

#[test]
fn denied_entries_do_not_fail_the_rest_of_a_request() {
    let dir = temp_dir();
    let mut node = Node::start(dir.path(), "");
    node.grant(&[(ALL, TOPIC), (ALL, GROUP), (ALL, TXN)]);
    let names = |bytes: &[u8], name: &[u8]| bytes.windows(name.len()).any(|it| it == name);
    let (mut apis, second_id) = (BTreeSet::new(), node.topic_ids[1]);
    for case in cases() {
        // The lists of the first four have no result per resource. The `share` module tests the others.
        if case.needs.iter().all(|need| need.1 == CLUSTER)
            || matches!(
                case.api,
                ApiKey::JoinGroup
                    | ApiKey::LeaveGroup
                    | ApiKey::ConsumerGroupHeartbeat
                    | ApiKey::ShareGroupHeartbeat
                    | ApiKey::ShareAcknowledge
                    | ApiKey::AlterShareGroupOffsets
                    | ApiKey::DeleteShareGroupOffsets
            )
        {
            continue;
        }
        node.create_topics();
        let request = case.frame(&node, Style::Both);
        let pairs = [GROUPS, TRANSACTIONS, TOPICS].map(|pair| pair.map(str::as_bytes));
        let mut pairs = pairs
            .into_iter()
            .chain([[&node.topic_ids[0][..], &node.topic_ids[1]]]);
        if let Some(pair) = pairs.find(|pair| names(&request, pair[1])) {
            let response = case.send(&node, Style::Both);
            let errors = (case.errors)(case.version, &response);
            assert_eq!(case.denials(&response).len(), 1, "{case:?}");
            assert!(
                pair.iter().all(|name| names(&response, name))
                    || (case.api == ApiKey::OffsetDelete
                        && errors.contains(&ErrorCode::GroupIdNotFound.code())),
                "{case:?}: {errors:?}"
            );
            apis.insert(case.api);
        }
    }
    assert_eq!(apis.len(), 27, "{apis:?}");
    assert_eq!(node.topic_ids[1], second_id, "the second topic was deleted");
    assert!(node.client("admin").values(TOPICS[1]).is_empty());
}
