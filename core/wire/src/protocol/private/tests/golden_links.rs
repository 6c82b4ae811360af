//! The JSON of cluster links. A new optional member extends a case; nothing else may change.

use super::Pinned;
use crate::protocol::private::{Payload, linking::*};

const TAG: u32 = 21_325;
const SPEC: &str =
    r#"{"source":"a:1","topics":"t","groups":"g","exclude_topics":"x","exclude_groups":null}"#;
const CHECKPOINT: &str =
    r#"{"topic_id":UUID,"partition":1,"state":"Copying","pairs":[{"here":2,"source":3}]}"#;

pub(super) fn commands(pinned: &mut Pinned) {
    for action in [
        r#"{"Create":SPEC}"#,
        r#"{"Preview":SPEC}"#,
        r#"{"Alter":SPEC}"#,
        r#""Pause""#,
        r#""Resume""#,
        r#""Delete""#,
        r#"{"Promote":[UUID]}"#,
        r#"{"Failover":null}"#,
        r#"{"Resync":[UUID]}"#,
        r#""AcceptSkipped""#,
        r#"{"Checkpoint":{"owner":1,"checkpoints":[CHECKPOINT],"is_last":true}}"#,
    ] {
        let action = action
            .replace("SPEC", SPEC)
            .replace("CHECKPOINT", CHECKPOINT);
        pinned.json::<LinkCommand>(
            TAG,
            &format!(r#"{{"name":"old","action":{action},"wait_ms":5,"accepts_weaker":true}}"#),
        );
    }
    pinned.json::<LinkQuery>(
        TAG,
        r#"{"name":"old","only_led":true,"is_brief":false,"checkpoints_of":UUID}"#,
    );
    pinned.json::<SyncStamp>(TAG, r#"{"generation":1,"round":2}"#);
    pinned.json::<OffsetConflicts>(
        TAG,
        r#"[{"topic_id":UUID,"partition":1,"here":2,"source":3}]"#,
    );
    pinned.json::<Sightings>(21_326, r#"[[UUID,{"interval_ms":2}],[UUID,null]]"#);
    pinned.json::<GroupsOfLink>(TAG, "UUID");
}

pub(super) fn reports(pinned: &mut Pinned) {
    let report = r#"{
        "metadata_offset":1,
        "links":[{
            "name":"old", "spec":SPEC, "cluster_id":"c", "is_paused":false, "phase":"Mirroring",
            "sync":{"has_surveyed":true, "offsets_age_ms":2, "offsets_version":3, "readings":{"begun":5, "stored":4}},
            "notes":[{"kind":"Differs", "exact_kind":"Stale", "text":"x"}, {"kind":"NotMirrored", "exact_kind":null, "is_weaker":true, "text":"y"}],
            "partitions":[{
                "topic":"t", "topic_id":UUID, "source_id":UUID, "partition":0, "state":"Failed", "phase":"Promoted",
                "failure":null, "skipped":null, "cutover":null, "source_end":4,
                "leader":{
                    "epoch":1, "start":2, "end":4, "stable":3, "source_epoch":5, "behind_ms":6, "error":"x",
                    "open_transaction":{"producer_id":7, "first_offset":3}
                }
            }],
            "checkpoints":[CHECKPOINT]
        }],
        "preview":{"topics":[["t",1]], "groups":2, "sizes":{"t":{"offsets":3, "bytes":4}}, "notes":[]}
    }"#;
    pinned.json::<LinkReport>(
        TAG,
        &report
            .replace("SPEC", SPEC)
            .replace("CHECKPOINT", CHECKPOINT),
    );
}

pub(super) fn proposals(pinned: &mut Pinned) {
    let proposals = r#"[
        {"Link":[UUID, 1, {"Pin":"c"}]},
        {"Link":[UUID, 1, {"Topic":{"name":"t", "id":UUID, "epochs":[2], "configs":{"a":"b"}, "replaces":UUID, "replicas":3, "min_isr":2}}]},
        {"Link":[UUID, 1, {"Acls":{"resource_type":2, "pattern_type":3, "name":"t", "changes":[
            {"principal":"User:a", "host":"*", "operation":4, "permission_type":3, "is_present":true}
        ]}}]},
        {"Link":[UUID, 1, {"Promote":[UUID, 2]}]},
        {"Link":[UUID, 1, {"Abandon":UUID}]},
        {"Link":[UUID, 1, {"Hold":[UUID, true]}]},
        {"Link":[UUID, 1, "Finish"]},
        {"Partition":[1, {
            "topic_id":UUID, "partition_id":2, "version":3, "epochs":[{"epoch":4, "from":5, "base":6}], "start":7,
            "skipped":{"from":1, "to":3, "total":2}, "complete":[8,9], "failure":{"kind":"Diverged", "offset":8},
            "cutover":{"offset":8, "aborted":1, "source_end":9, "time_ms":10}
        }]}
    ]"#;
    pinned.json::<MirrorProposals>(TAG, proposals);
}

#[test]
fn enum_variants_keep_their_names() {
    fn parse<T: serde::de::DeserializeOwned>(names: &str) {
        for name in names.split(' ') {
            assert!(serde_json::from_value::<T>(name.into()).is_ok(), "{name}");
        }
    }
    parse::<Phase>("Mirroring Resyncing Promoting Promoted FailedOver");
    parse::<MirrorState>("Mirroring Paused Failed Promoting Stopped");
    parse::<CopyState>("Idle Copying Returned");
    parse::<NoteKind>("Unreachable LateWrites NotMirrored Conflict Stale Waiting Differs");
    parse::<FailureKind>(
        "Diverged TopicDeleted TopicRecreated ClusterChanged OldFormat Corrupt Compacted",
    );
}

#[test]
fn requests_of_release_0_2_0_lack_the_later_members() {
    let command = r#"{"name":"old","action":{"Create":{"source":"","topics":"","groups":""}}}"#;
    let command = LinkCommand::decode(command.into()).unwrap();
    assert_eq!(command.action, LinkAction::Create(LinkSpec::default()));
    let query = LinkQuery::decode(r#"{"name":null,"only_led":false}"#.into());
    assert_eq!(query, Some(LinkQuery::default()));
}
