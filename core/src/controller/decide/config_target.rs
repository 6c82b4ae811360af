//! The resource types that config requests may name.

use crate::{
    config::OverrideMap,
    controller::{
        image::{ConfigResource, MetadataImage, ResourceKind},
        records::{ConfigV1, GroupConfigV1, Record},
    },
};

/// A type of resource that has configs: a [`ResourceKind`], or a group, whose configs have their own record type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfigTarget {
    Topic,
    Broker,
    Group,
}

impl ConfigTarget {
    pub(crate) const ALL: [Self; 3] = [Self::Group, Self::Broker, Self::Topic];

    /// Kafka's other resource types, which the metadata does not hold: broker loggers and client metrics.
    pub(crate) const OTHER_CODES: [i8; 2] = [8, 16];

    pub(crate) const fn code(self) -> i8 {
        match self {
            Self::Topic => ResourceKind::Topic.code(),
            Self::Broker => ResourceKind::Broker.code(),
            Self::Group => 32,
        }
    }

    pub(crate) fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|target| target.code() == code)
    }

    pub(super) fn configs<'a>(self, image: &'a MetadataImage, name: &str) -> &'a OverrideMap {
        match self {
            Self::Topic => image.topic_configs(name),
            Self::Broker => image.configs(&ConfigResource {
                kind: ResourceKind::Broker,
                name: name.to_owned(),
            }),
            Self::Group => image.group_configs(name),
        }
    }

    /// Returns the record that stores a change.
    pub(crate) fn record(self, change: ConfigV1) -> Record {
        match self {
            Self::Topic | Self::Broker => Record::Config(change),
            Self::Group => Record::GroupConfig(GroupConfigV1 {
                group_id: change.resource_name,
                name: change.name,
                value: change.value,
            }),
        }
    }
}
