//! Every API writes an audit line, unless it is listed here. The requests are those of the test of turns, which has all APIs.

use super::{crowd::Crowd, requests};
use crate::{
    event::{AuditEntry, Event},
    protocol::ApiKey,
};

const READS: &str = "ApiVersions Metadata FindCoordinator Fetch OffsetFetch OffsetForLeaderEpoch";
const PRODUCERS: &str =
    "Produce InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn";
const MEMBERS: &str = "JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat ShareGroupHeartbeat ShareFetch \
    ShareAcknowledge";
const LOGINS: &str = "SaslHandshake SaslAuthenticate";
const ALWAYS_FAIL: &str = "CreateDelegationToken RenewDelegationToken ExpireDelegationToken StreamsGroupHeartbeat \
    StreamsGroupTopologyDescriptionUpdate";
/// They need ClusterAction. The request inside an envelope gets its own lines.
const NODES: &str = "Vote BeginQuorumEpoch EndQuorumEpoch FetchSnapshot UpdateRaftVoter Envelope BrokerRegistration \
    BrokerHeartbeat AlterPartition AllocateProducerIds AssignReplicasToDirs InitializeShareGroupState ReadShareGroupState \
    WriteShareGroupState DeleteShareGroupState ReadShareGroupStateSummary";

fn is_exempt(api: ApiKey) -> bool {
    let (name, lists) = (
        api.spec().name,
        [READS, PRODUCERS, MEMBERS, LOGINS, ALWAYS_FAIL, NODES],
    );
    let mut listed = lists.into_iter().flat_map(str::split_whitespace);
    name.contains("Describe") || name.starts_with("List") || listed.any(|it| it == name)
}

fn audited(crowd: &mut Crowd, request: &str) -> (ApiKey, Vec<AuditEntry>) {
    crowd.host.events.clear();
    let api = crowd.send(request).api;
    crowd.settle();
    let entries = crowd.host.events.drain(..).filter_map(|event| match event {
        Event::Audited(entry) => Some(*entry),
        _ => None,
    });
    (api, entries.collect())
}

#[test]
fn every_api_that_changes_anything_writes_an_audit_line_with_its_result() {
    let mut crowd = Crowd::of(None);
    // The first commit below would otherwise continue those that built the crowd.
    audited(&mut crowd, "OffsetCommit GroupId=own MemberId=-");

    for line in include_str!("requests.txt").lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let request = line.split_once(": ").map_or(line, |(_, request)| request);
        let (api, entries) = audited(&mut crowd, request);
        assert_eq!(entries.is_empty(), is_exempt(api), "{line}: {entries:?}");

        let error = requests::values(request).remove("error");
        for entry in entries {
            let codes = Vec::from_iter(entry.results.iter().map(|it| it.code().to_string()));
            assert_eq!(
                codes,
                [error.as_deref().unwrap_or("0")],
                "{line}: {entry:?}"
            );
            assert_eq!((entry.api, &*entry.requester.client_id), (api, "test"));
        }
    }
}

#[test]
fn consumer_without_a_membership_is_audited_once_in_two_minutes() {
    let mut crowd = Crowd::of(None);
    let commit = "OffsetCommit GroupId=own MemberId=-";
    // An empty commit must not hide the next one.
    audited(&mut crowd, &format!("{commit} Topics=-"));
    assert_eq!(audited(&mut crowd, commit).1[0].resource, "Group:own");
    assert_eq!(audited(&mut crowd, commit).1, []);

    let other = "OffsetCommit GroupId=other MemberId=-";
    assert_eq!(audited(&mut crowd, other).1.len(), 1);
    crowd.run_until_ms(10 * 60_000);
    assert_eq!(audited(&mut crowd, other).1.len(), 1);
}

#[test]
fn repeats_of_one_resource_get_a_bounded_number_of_lines() {
    let names = vec!["orders"; 3_000].join(",");
    let (_, entries) = audited(
        &mut Crowd::of(None),
        &format!("DeleteRecords Topics.Name={names} Offset=0"),
    );
    assert_eq!(entries.len(), 4 + 1_000 + 1);
    assert_eq!(entries.last().unwrap().resource, "1996 more");
}
