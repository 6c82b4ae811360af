//! The problems of a cluster for which Kafka has no field.

#[doc(inline)]
pub use super::private::health::{Condition, ConditionKind, HealthReport};
