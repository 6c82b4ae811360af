//! Tests of one replica, step by step.

mod appending;
mod backups;
mod fixtures;
mod flushing;
mod following;
mod handover;
mod journaling;
mod leading;
mod lifecycle;
mod replica;
mod tiers;
mod truncating;
