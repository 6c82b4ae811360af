//! Writes well-formed requests of any API from its schema. Field names select values that pass validation.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
};

use bytes::BufMut;
use seedlog_core::protocol::{
    ApiKey,
    schema::{Field, Kind, field, request_fields, structs},
};
use seedlog_test_support::raw::Batch;

use super::{GROUPS, TOPICS, TRANSACTIONS};

const PRODUCE: &[Field] = &[
    field("TransactionalId", Kind::String).nullable_from(0),
    field("Acks", Kind::Int16),
    field("TimeoutMs", Kind::Int32),
    structs::<()>(
        "Topics",
        &[
            field("Name", Kind::String).until(12),
            field("TopicId", Kind::Uuid).from(13),
            structs::<()>(
                "Partitions",
                &[field("Index", Kind::Int32), field("Records", Kind::Bytes)],
            ),
        ],
    ),
];

const FETCH: &[Field] = &[
    field("ReplicaId", Kind::Int32).until(14),
    field("MaxWaitMs", Kind::Int32),
    field("MinBytes", Kind::Int32),
    field("MaxBytes", Kind::Int32),
    field("IsolationLevel", Kind::Int8),
    field("SessionId", Kind::Int32).from(7),
    field("SessionEpoch", Kind::Int32).from(7),
    structs::<()>(
        "Topics",
        &[
            field("Name", Kind::String).until(12),
            field("TopicId", Kind::Uuid).from(13),
            structs::<()>(
                "Partitions",
                &[
                    field("Index", Kind::Int32),
                    field("CurrentLeaderEpoch", Kind::Int32).from(9),
                    field("FetchOffset", Kind::Int64),
                    field("LastFetchedEpoch", Kind::Int32).from(12),
                    field("LogStartOffset", Kind::Int64).from(5),
                    field("MaxBytes", Kind::Int32),
                ],
            ),
        ],
    ),
    structs::<()>(
        "ForgottenTopics",
        &[
            field("Name", Kind::String).until(12),
            field("TopicId", Kind::Uuid).from(13),
            field("Partitions", Kind::Int32s),
        ],
    )
    .from(7),
    field("RackId", Kind::String).from(11),
];

/// The length of a long array: just below the 10,000 metadata records that one request may write.
const MANY: usize = 9_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// Names the first or the second topic, group and transactional id.
    Valid(usize),
    /// The outer arrays name both.
    Both,
    /// A seed selects long arrays of equal or distinct entries, long strings, nulls and extreme numbers.
    Abusive(u64),
    /// Valid except for these choices, so that no other error ends the request early.
    Only([Choice; 3]),
}

/// A field's parent, its name, and the way in which it is abused.
pub(super) type Choice = (&'static str, &'static str, &'static str);

pub(super) fn is_share(api: ApiKey) -> bool {
    api.spec().name.contains("Share")
}

/// The position of a value in a request.
#[derive(Clone, Copy, Default)]
struct Scope {
    parent: &'static str,
    index: usize,
    is_in_long_array: bool,
}

pub(super) struct Generator {
    pub(super) frame: Vec<u8>,
    /// The number of array elements.
    pub(super) elements: usize,
    pub(super) possible: BTreeSet<Choice>,
    pub(super) chosen: BTreeSet<Choice>,
    api: ApiKey,
    version: i16,
    style: Style,
    topic_ids: [[u8; 16]; 2],
}

impl Generator {
    pub(super) fn run(api: ApiKey, version: i16, style: Style, topic_ids: [[u8; 16]; 2]) -> Self {
        let mut this = Self {
            frame: vec![0; 4],
            elements: 0,
            possible: BTreeSet::new(),
            chosen: BTreeSet::new(),
            api,
            version,
            style,
            topic_ids,
        };
        this.frame.put_i16(api.key());
        this.frame.put_i16(version);
        this.frame.put_slice(b"\0\0\0\x07\0\x03raw");
        this.fields(&[], Scope::default());
        let fields = match api {
            ApiKey::Produce => PRODUCE,
            ApiKey::Fetch => FETCH,
            _ => request_fields(api).unwrap(),
        };
        this.fields(
            fields,
            Scope {
                index: usize::from(style == Style::Valid(1)),
                ..Scope::default()
            },
        );
        let size = (this.frame.len() - 4) as u32;
        this.frame[..4].copy_from_slice(&size.to_be_bytes());
        this
    }

    /// With probability `1 / odds`, returns a random number. All entries of an array get the same one.
    fn abuse(
        &mut self,
        name: &'static str,
        scope: Scope,
        choice: &'static str,
        odds: u64,
    ) -> Option<usize> {
        let choice = (scope.parent, name, choice);
        if scope.index == 0 {
            self.possible.insert(choice);
        }
        let number = match self.style {
            Style::Valid(_) | Style::Both => None,
            Style::Only(choices) => choices.contains(&choice).then_some(3),
            Style::Abusive(seed) => {
                let mut hasher = DefaultHasher::new();
                (seed, self.api.key(), choice).hash(&mut hasher);
                hasher
                    .finish()
                    .is_multiple_of(odds)
                    .then(|| (hasher.finish() >> 40) as usize)
            }
        }?;
        self.chosen.insert(choice);
        Some(number)
    }

    fn fields(&mut self, fields: &[Field], scope: Scope) {
        for field in fields {
            if field.is_in(self.version) && field.tag.is_none() {
                self.value(
                    field.name,
                    &field.kind,
                    field.is_nullable_in(self.version),
                    scope,
                );
            }
        }
        if self.api.is_flexible(self.version) {
            self.frame.put_u8(0);
        }
    }

    fn value(&mut self, name: &'static str, kind: &Kind, is_nullable: bool, scope: Scope) {
        let is_optional = name.ends_with("InstanceId")
            || [
                "ClusterId",
                "Cursor",
                "ServerAssignor",
                "SubscribedTopicRegex",
                "TransactionalIdPattern",
                "ConfigurationKeys",
                "Assignments",
                "Match",
            ]
            .contains(&name);
        let is_null = is_nullable
            && is_optional
                != self
                    .abuse(name, scope, "toggled", if is_optional { 3 } else { 8 })
                    .is_some();
        let element = match kind {
            Kind::Int8 => return self.number(name, 1, scope),
            Kind::Int16 => return self.number(name, 2, scope),
            Kind::Int32 => return self.number(name, 4, scope),
            Kind::Int64 => return self.number(name, 8, scope),
            // These two have a name beside the id.
            Kind::Uuid
                if matches!(self.api, ApiKey::Metadata | ApiKey::DeleteTopics)
                    && self.abuse(name, scope, "set", 3).is_none() =>
            {
                return self.frame.put_u128(0);
            }
            Kind::Uuid => {
                let known = self.topic_ids.get(scope.index).copied();
                return self
                    .frame
                    .put_u128(known.map_or(scope.index as u128, u128::from_be_bytes));
            }
            Kind::String if is_null => return self.length(-1, 2),
            Kind::String => return self.string(name, scope),
            Kind::Struct(_) if is_null => return self.frame.put_i8(-1),
            Kind::Struct(fields) => {
                self.frame.extend(is_nullable.then_some(1));
                return self.fields(
                    fields,
                    Scope {
                        parent: name,
                        ..scope
                    },
                );
            }
            _ if is_null && self.abuse(name, scope, "long", 2).is_none() => {
                return self.length(-1, 4);
            }
            Kind::Bytes => return self.bytes(name, scope),
            Kind::Int8s => Kind::Int8,
            Kind::Int16s => Kind::Int16,
            Kind::Int32s => Kind::Int32,
            Kind::Int64s => Kind::Int64,
            Kind::Uuids => Kind::Uuid,
            Kind::Strings => Kind::String,
            Kind::Structs { fields, .. } => Kind::Struct(fields),
        };
        self.array(name, &element, scope);
    }

    fn array(&mut self, name: &'static str, element: &Kind, scope: Scope) {
        let is_long = !scope.is_in_long_array && self.abuse(name, scope, "long", 2).is_some();
        let is_optional = name.ends_with("Filter")
            || name.ends_with("Filters") && name != "Filters"
            || matches!(
                (self.api, name),
                (_, "ForgottenTopics" | "Deletions")
                    | (
                        ApiKey::ShareFetch,
                        "ForgottenTopicsData" | "AcknowledgementBatches"
                    )
                    | (ApiKey::CreateTopics, "Assignments")
                    | (ApiKey::ConsumerGroupHeartbeat, "TopicPartitions")
            );
        let count = if is_long {
            self.abuse(name, scope, "longer", 16)
                .map_or(MANY, |_| 8 * MANY)
        } else if is_optional || self.abuse(name, scope, "empty", 10).is_some() {
            0
        } else {
            1 + usize::from(self.style == Style::Both && scope.parent.is_empty())
        };
        let step = usize::from(!is_long || self.abuse(name, scope, "repeated", 2).is_none());
        self.elements += count;
        self.length(count as i64, 4);
        for at in 0..count {
            self.value(
                name,
                element,
                false,
                Scope {
                    index: scope.index + at * step,
                    is_in_long_array: is_long || scope.is_in_long_array,
                    ..scope
                },
            );
        }
    }

    fn number(&mut self, name: &'static str, width: usize, scope: Scope) {
        let distinct = if scope.is_in_long_array {
            scope.index as i64
        } else {
            0
        };
        let valid = match name {
            "Acks"
            | "ReplicaId"
            | "GenerationIdOrMemberEpoch"
            | "DurationFilter"
            | "RetentionTimeMs"
            | "LastFetchedEpoch" => -1,
            "ProducerId" | "ProducerEpoch" if self.api == ApiKey::InitProducerId => -1,
            "MemberEpoch" | "GenerationId"
                if matches!(self.api, ApiKey::OffsetFetch | ApiKey::TxnOffsetCommit) =>
            {
                -1
            }
            "BrokerId" | "VoterId" => 99,
            "ResourceType" | "ResourceTypes" | "MatchType" | "Count" => 2,
            "ResourcePatternType" | "Operation" | "PermissionType" => 3,
            "Value" => 1e9_f64.to_bits().cast_signed(),
            "NumPartitions" | "ReplicationFactor" | "BrokerIds" | "Replicas" | "Mechanism"
            | "EndpointType" | "UpgradeType" => 1,
            "MaxBytes" | "MaxRecords" | "ResponsePartitionLimit" => 1 << 20,
            "Iterations" => 4096,
            _ if name.ends_with("imeoutMs") => 60_000,
            _ if name.starts_with("Include")
                || name.starts_with("Allow")
                || name.ends_with("Filter") =>
            {
                1
            }
            _ if name.starts_with("Partition") || name == "Index" => distinct,
            // The first transactional id gets producer id 1.
            _ if name.contains("ProducerId") => distinct + 1,
            _ => 0,
        };
        let max = i64::MAX >> (64 - 8 * width);
        let extremes = [max, max, max - 1, -max - 1, -2, -1, 0, 1, 4, 32];
        let value = self
            .abuse(name, scope, "extreme", 6)
            .map_or(valid, |at| extremes[at % extremes.len()]);
        self.frame.put_int(value, width);
    }

    fn string(&mut self, name: &'static str, scope: Scope) {
        let numbered = |names: [&str; 2]| names[0].replace('0', &scope.index.to_string());
        let mut text = match (scope.parent, name) {
            ("Configs", "Name")
                if scope.index < 2 || self.abuse(name, scope, "known", 2).is_some() =>
            {
                "retention.bytes".to_owned()
            }
            (_, "TopicName") if scope.parent != "Cursor" && !is_share(self.api) => {
                "__cluster_metadata".to_owned()
            }
            (_, "Value") => "1000000000".to_owned(),
            (_, "CommittedMetadata") => "m".repeat(if scope.is_in_long_array { 1 } else { 4000 }),
            (_, "EntityType") => "user".to_owned(),
            ("Ops", "Key") => "producer_byte_rate".to_owned(),
            (_, "Principal" | "PrincipalFilter") => "User:other".to_owned(),
            (_, "MemberId")
                if self.api != ApiKey::ConsumerGroupHeartbeat && !is_share(self.api) =>
            {
                String::new()
            }
            _ if name.contains("TransactionalId") => numbered(TRANSACTIONS),
            _ if name.starts_with("Group") || self.api == ApiKey::FindCoordinator => {
                numbered(GROUPS)
            }
            _ => numbered(TOPICS),
        };
        if let Some(at) = self.abuse(name, scope, "padded", 4) {
            let length = if scope.is_in_long_array { 100 } else { 32_000 };
            text = match at % 6 {
                0 => String::new(),
                1 => text + &"(.*)".repeat(length / 4),
                2 => text + &"\n€".repeat(length / 4),
                _ => text + &"x".repeat(length),
            };
        }
        text.truncate(text.floor_char_boundary(0x7fff));
        self.length(text.len() as i64, 2);
        self.frame.put_slice(text.as_bytes());
    }

    fn bytes(&mut self, name: &'static str, scope: Scope) {
        let is_long = !scope.is_in_long_array && self.abuse(name, scope, "long", 3).is_some();
        let mut bytes = vec![0; if is_long { 500_000 } else { 32 }];
        if name == "Records" {
            bytes = Batch::of(&[bytes], 1).bytes;
        }
        self.length(bytes.len() as i64, 4);
        self.frame.put_slice(&bytes);
    }

    fn length(&mut self, length: i64, width: usize) {
        if !self.api.is_flexible(self.version) {
            return self.frame.put_int(length, width);
        }
        let mut rest = length + 1;
        while rest >= 0x80 {
            self.frame.put_u8(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.frame.put_u8(rest as u8);
    }
}
