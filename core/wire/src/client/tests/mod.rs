//! Client machines against scripted brokers in virtual time.

mod administering;
mod broker;
mod connecting;
mod consuming;
mod failover;
mod idempotence;
mod membership;
mod producing;
mod world;
