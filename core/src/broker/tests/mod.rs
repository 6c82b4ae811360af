//! Tests of whole brokers on in-memory disks. `single` has the harness for one broker, and `cluster` the one for several.

use super::*;

mod case;
mod closing;
mod cluster;
mod coordinator;
mod fairness;
mod formatting;
mod hostile;
mod journal;
mod link;
mod listener;
mod memory;
mod opening;
mod operator;
mod producer;
mod quorum;
mod quota;
mod recover;
mod recreated;
mod repair;
mod replica;
mod safeguard;
mod sasl;
mod scale;
mod session;
mod share;
mod sick_node;
pub(super) mod single;
mod small_budget;
mod tail;
mod tiering;
mod transaction;
mod turns;
mod watermark;
