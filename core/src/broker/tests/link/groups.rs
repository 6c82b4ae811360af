//! What a promotion does about the source's groups.

use super::*;
use crate::protocol::{
    KafkaString,
    messages::{
        FindCoordinatorRequestData, OffsetCommitRequestData,
        describe_groups_response::DescribedGroupMember,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    },
    private::linking::{NoteKind, Phase},
    text,
};

const GROUP: &str = "billing-eu";
const REGULAR: &str = "group billing-eu commits regularly";

impl Link {
    /// Starts with the group at offset 0.
    fn with_group(mut self) -> Self {
        let find = FindCoordinatorRequestData::default().with_key(text(GROUP));
        self.source.round_trip(0, 3, &find);
        self.source.run(2_000, |_| false);
        self.commit("orders", 0);
        let mut link = self.started();
        link.run(6_000);
        link
    }

    fn commit(&mut self, topic: &str, offset: i64) {
        let row = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default().with_name(text(topic));
        let request = OffsetCommitRequestData::default()
            .with_group_id(text(GROUP))
            .with_topics(vec![topic.with_partitions(vec![row])]);
        let response = self.source.round_trip(0, 8, &request);
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }

    fn list_as(&mut self, protocol: &'static str, group_type: &'static str, state: &'static str) {
        self.edit::<ListGroupsRequestData>(move |response| {
            for group in &mut response.groups {
                (group.protocol_type, group.group_type) = (text(protocol), text(group_type));
                group.group_state = text(state);
            }
        });
    }

    fn restart(&mut self) {
        self.disconnect();
        self.mirror.outgoing.clear();
        self.mirror.kill(0);
        self.mirror.start(0);
        self.mirror.await_ready();
    }

    /// Promotes for 8 s, and returns what is in the way; `None` if the promotion completes.
    fn promote(&mut self) -> Option<String> {
        assert_eq!(self.command(LinkAction::Promote(None)), 0);
        // A survey takes no response from the instant at which it began.
        self.mirror.run(STEP_MS, |_| false);
        self.run(8_000);
        let response = (self.mirror).round_trip(0, 0, &LinkQuery::default().to_request());
        let link = response.payload::<LinkReport>().unwrap().links.remove(0);
        let notes = (link.notes.into_iter()).filter(|note| note.kind != NoteKind::Differs);
        (link.phase != Phase::Promoted).then(|| notes.map(|note| note.text).collect())
    }

    #[track_caller]
    fn assert_rejected(&mut self, words: &str) {
        let notes = self.promote().expect("the promotion waits");
        assert!(notes.contains(words), "{notes}");
    }

    fn alter(&mut self, groups: &str, excluded: &str) {
        let spec = LinkSpec {
            groups: groups.to_owned(),
            exclude_groups: Some(excluded.to_owned()),
            ..spec("orders")
        };
        assert_eq!(self.command(LinkAction::Alter(spec)), 0);
    }
}

#[test]
fn regular_commits_hold_a_promotion_up_whatever_the_group_once_was() {
    for (protocol, group_type) in [
        ("", "classic"),
        ("consumer", "classic"),
        ("connect", "classic"),
        ("consumer", "consumer"),
        ("streams", "streams"),
    ] {
        let mut link = Link::new().with_group();
        link.list_as(protocol, group_type, "Empty");
        link.commit("orders", 1);
        link.run(15_000);
        link.commit("orders", 2);
        link.assert_rejected(REGULAR);
        link.run(40_000);
        assert_eq!(link.status().phase, Phase::Promoted);
    }
}

#[test]
fn restart_at_any_point_loses_no_sighting() {
    for restart_before in 0..4 {
        let mut link = Link::new().with_group();
        let mut steps = 0..;
        let mut maybe_restart = |link: &mut Link| {
            if steps.next() == Some(restart_before) {
                link.restart();
            }
        };
        link.commit("orders", 1);
        maybe_restart(&mut link);
        link.run(8_000);
        maybe_restart(&mut link);
        link.run(7_000);
        link.commit("orders", 2);
        maybe_restart(&mut link);
        link.run(6_000);
        maybe_restart(&mut link);
        link.assert_rejected(REGULAR);
        // A gap that spans the restart counts as a minute.
        link.run(if restart_before < 3 { 95_000 } else { 45_000 });
        assert_eq!(link.status().phase, Phase::Promoted, "{restart_before}");
    }
}

#[test]
fn commits_count_from_before_the_link_selected_the_group() {
    let mut link = Link::new().with_group();
    link.alter("billing-*|audit", "");
    for offset in [1, 2] {
        link.run(15_000);
        link.commit("orders", offset);
    }
    link.run(3_000);
    link.alter(".*", "");
    link.assert_rejected(REGULAR);
}

#[test]
fn pause_loses_no_sighting() {
    let mut link = Link::new().with_group();
    for offset in [1, 2] {
        link.commit("orders", offset);
        link.run(12_000);
    }
    for action in [LinkAction::Pause, LinkAction::Resume] {
        link.command(action);
        link.run(200);
    }
    link.assert_rejected(REGULAR);
}

#[test]
fn idle_group_delays_no_promotion_after_a_restart() {
    let mut link = Link::new().with_group();
    link.commit("orders", 1);
    link.run(20_000);
    link.restart();
    assert_eq!(link.promote(), None);
}

#[test]
fn commits_in_another_topic_delay_no_promotion() {
    let mut link = Link::new().with_group();
    let topics = vec![creatable_topic("other", 1, 1)];
    (link.source).round_trip(0, 7, &create_topics_request(topics, 10_000));
    for offset in 1..4 {
        link.run(15_000);
        link.commit("other", offset);
    }
    assert_eq!(link.promote(), None);
}

#[test]
fn group_that_the_pattern_misses_is_named_until_it_is_selected_or_excluded() {
    for (groups, excluded) in [("billing-.*", ""), ("billing-*", GROUP)] {
        let mut link = Link::new().with_group();
        link.alter("billing-*", "");
        link.commit("orders", 2);
        link.assert_rejected("`seedlog link alter move --groups='billing-*|billing-eu'`");
        link.alter(groups, excluded);
        assert_eq!(link.promote(), None);

        let fetch = OffsetFetchRequestData::default().with_group_id(text(GROUP));
        let found = link.mirror.round_trip(0, 7, &fetch.with_topics(None));
        let expected = if excluded.is_empty() { 2 } else { 0 };
        assert_eq!(found.topics[0].partitions[0].committed_offset, expected);
    }
}

#[test]
fn members_without_subscriptions_read_the_topics_of_their_offsets() {
    let mut link = Link::new().with_group();
    link.list_as("connect", "classic", "Stable");
    link.edit::<DescribeGroupsRequestData>(|response| {
        response.groups[0].protocol_type = text("connect");
        response.groups[0].members = vec![DescribedGroupMember::default()];
    });
    link.assert_rejected("group billing-eu still reads orders");
    link.edit::<OffsetFetchRequestData>(|response| response.topics.clear());
    assert_eq!(link.promote(), None);
}

#[test]
fn streams_and_share_groups_are_in_the_way_only_of_their_own_topics() {
    use crate::protocol::messages::{
        describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseTopic as ShareTopic,
        streams_group_describe_response::{Member, Subtopology, Topology},
    };
    for (kind, state, words) in [
        ("streams", "Stable", "still reads orders"),
        ("share", "Empty", "would lose its progress in orders"),
    ] {
        let mut link = Link::new().with_group();
        link.list_as(kind, kind, state);
        let mut read = |topic: KafkaString| {
            let part = Subtopology::default().with_source_topics(vec![topic.clone()]);
            link.edit::<StreamsGroupDescribeRequestData>(move |response| {
                let topology = Topology::default().with_subtopologies(Some(vec![part.clone()]));
                let group = &mut response.groups[0];
                (group.error_code, group.topology) = (0, Some(topology.into()));
                group.members = vec![Member::default()];
            });
            link.edit::<DescribeShareGroupOffsetsRequestData>(move |response| {
                response.groups[0].topics =
                    vec![ShareTopic::default().with_topic_name(topic.clone())];
            });
            link.promote()
        };
        assert!(read(text("orders")).unwrap().contains(words));
        assert_eq!(read(text("other")), None);
    }
}

#[test]
fn group_that_is_listed_twice_is_read_from_its_coordinator() {
    let mut link = Link::new().with_group();
    link.edit::<ListGroupsRequestData>(|response| response.groups.clear());
    link.assert_rejected("the coordinator of group billing-eu does not list it");
    link.edit::<ListGroupsRequestData>(|response| response.groups.extend_from_within(..));
    assert_eq!(link.promote(), None);
}
