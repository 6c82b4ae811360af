//! The problems of a cluster for which Kafka has no field.

#[doc(inline)]
pub use super::private::{
    DiskUse,
    health::{Condition, ConditionKind, HealthReport},
};
