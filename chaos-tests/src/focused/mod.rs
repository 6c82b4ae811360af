//! Focused scenarios: short random runs, each aimed at one mechanism that the broad swarm rarely stresses.
//!
//! They have seeds of their own, `0xf0c5PPNNNN` for run `NNNN` of profile `PP`, which every command accepts.

mod access;
mod clients;
mod deletion;
mod handovers;
pub(crate) mod healing;
mod moves;
mod neighbours;
mod quorum;
mod replication;
mod sasl;
mod schemas;
mod tiering;
mod windows;

use seedlog_sim::{
    nemesis,
    plan::Fault,
    random::{Stream, Streams},
    scenario::Scenario,
};

use crate::swarm::{CLUSTER_TEST, Family, TEST};
use seedlog_core::planted::PlantedSet;

const PREFIX: u64 = 0xf0c5;

/// Adds topics, clients and faults to empty brokers.
type Draw = fn(Scenario, &mut Stream) -> Scenario;

/// A kind of focused scenario.
#[derive(Debug)]
pub struct Profile {
    /// Part of its seeds, so it never changes.
    number: u8,
    /// Its name on the command line.
    pub name: &'static str,
    /// The swarm whose sweeps run it.
    pub family: Family,
    draw: Draw,
}

/// All profiles.
pub const PROFILES: &[Profile] = &[
    single(0x01, "failed-writes", clients::failed_writes),
    single(0x02, "rebalances", clients::rebalances),
    single(0x03, "transactions", clients::transactions),
    single(0x04, "compaction", clients::compaction),
    single(0x05, "audits", clients::audits),
    single(0x06, "corrupt-files", clients::corrupt_files),
    single(0x07, "failed-uploads", replication::failed_uploads),
    single(0x08, "dead-letters", clients::dead_letters),
    single(0x09, "corrupt-chunks", tiering::corrupt_chunks),
    single(0x0a, "late-uploads", tiering::late_uploads),
    single(0x0b, "corrupt-log-start", deletion::corrupt_log_start),
    single(0x0c, "mirrored-expiry", deletion::mirrored_expiry),
    single(0x0d, "promotions", clients::promotions),
    cluster(0x25, "broker-retention", deletion::broker_retention),
    single(0x40, "only-replica", healing::only_replica),
    cluster(0x41, "repair", healing::repair),
    cluster(0x42, "false-alarms", healing::false_alarms),
    cluster(0x43, "stale-replica", healing::stale_replica),
    cluster(0x44, "lost-node", healing::lost_node),
    cluster(0x45, "missing-segments", healing::missing_segments),
    cluster(0x10, "coordinator-restart", clients::coordinator_restart),
    cluster(0x11, "isr-churn", replication::isr_churn),
    cluster(0x12, "late-requests", replication::late_requests),
    cluster(0x13, "divergence", replication::divergence),
    cluster(0x14, "last-replica", replication::last_replica),
    cluster(0x15, "stale-metadata", replication::stale_metadata),
    cluster(0x16, "zombie-controller", replication::zombie_controller),
    cluster(0x17, "catch-up", replication::catch_up),
    cluster(0x18, "elections", replication::elections),
    cluster(0x19, "first-use", clients::first_use),
    cluster(0x1a, "failovers", replication::failovers),
    cluster(0x1b, "stale-watermark", replication::stale_watermark),
    cluster(0x1c, "journal", replication::journal),
    cluster(0x1d, "tiered-elections", replication::tiered_elections),
    cluster(0x1e, "schemas", schemas::failovers),
    cluster(0x1f, "bystander", neighbours::bystander),
    cluster(0x20, "reassignments", moves::reassignments),
    cluster(0x21, "balancing", moves::balancing),
    cluster(0x22, "planned-changes", moves::planned_changes),
    cluster(0x23, "planned-stops", moves::planned_stops),
    cluster(0x24, "unequal-disks", moves::unequal_disks),
    cluster(0x38, "voter-changes", quorum::voter_changes),
    cluster(0x39, "disk-replacement", quorum::disk_replacement),
    cluster(0x3a, "metadata-snapshots", quorum::metadata_snapshots),
    cluster(0x3b, "two-voters", quorum::two_voters),
    single(0x58, "access", access::single),
    cluster(0x59, "cluster-access", access::cluster),
    single(0x5c, "credentials", sasl::credentials),
    cluster(0x5d, "sasl-links", sasl::links),
    single(0x68, "overlaps", windows::overlaps),
    single(0x69, "reused-offsets", windows::reused_offsets),
    cluster(0x6a, "uncommitted-state", windows::uncommitted_state),
    cluster(0x6b, "missed-epoch", windows::missed_epoch),
    cluster(0x6c, "rack-readers", windows::rack_readers),
    single(0x6d, "lost-indexes", windows::lost_indexes),
    cluster(0x70, "replica-handovers", handovers::replicas),
    cluster(0x71, "controller-handovers", handovers::controllers),
    cluster(0x72, "transaction-handovers", handovers::transactions),
    cluster(0x73, "group-handovers", handovers::groups),
    cluster(0x74, "share-handovers", handovers::share_groups),
    cluster(0x75, "tiered-handovers", handovers::tiering),
    cluster(0x76, "schema-handovers", handovers::schemas),
    cluster(0x77, "unclean-records", handovers::unclean_records),
    cluster(0x78, "unclean-schemas", handovers::unclean_schemas),
    cluster(0x79, "dead-letter-handovers", handovers::dead_letters),
    cluster(0x7a, "link-handovers", handovers::link),
    single(0x60, "dense", |_, stream| dense(Family::Single, stream)),
    cluster(0x61, "dense-cluster", |_, stream| {
        dense(Family::Cluster, stream)
    }),
    single(0x62, "full", |_, stream| full(Family::Single, stream)),
    cluster(0x63, "full-cluster", |_, stream| {
        full(Family::Cluster, stream)
    }),
];

const fn single(number: u8, name: &'static str, draw: Draw) -> Profile {
    Profile {
        number,
        name,
        family: Family::Single,
        draw,
    }
}

const fn cluster(number: u8, name: &'static str, draw: Draw) -> Profile {
    Profile {
        family: Family::Cluster,
        ..single(number, name, draw)
    }
}

impl Profile {
    /// Returns the seed of a run, whose number wraps at 65,536.
    #[must_use]
    pub fn seed(&self, run: u64) -> u64 {
        PREFIX << 24 | u64::from(self.number) << 16 | run & 0xffff
    }

    /// Returns the profile that a seed belongs to.
    #[must_use]
    pub fn of(seed: u64) -> Option<&'static Self> {
        PROFILES.iter().find(|profile| profile.seed(seed) == seed)
    }
}

pub(crate) fn scenario(seed: u64) -> Option<Scenario> {
    let profile = Profile::of(seed)?;
    let brokers = match profile.family {
        Family::Single => Scenario::new(TEST.0, TEST.1),
        Family::Cluster => Scenario::new(CLUSTER_TEST.0, CLUSTER_TEST.1)
            .brokers(3)
            .property("broker.session.timeout.ms", "2000")
            .property("broker.heartbeat.interval.ms", "400")
            .property("replica.socket.timeout.ms", "3000"),
    };
    Some((profile.draw)(
        brokers,
        &mut Streams::new(seed).stream("focused"),
    ))
}

fn dense(family: Family, stream: &mut Stream) -> Scenario {
    let scenario = family.without_schemas(stream.below(1 << 32), PlantedSet::NONE);
    nemesis::dense(scenario, stream)
}

/// Picks a swarm scenario that has small capacities.
fn full(family: Family, stream: &mut Stream) -> Scenario {
    loop {
        let scenario = family.scenario(stream.below(1 << 32), PlantedSet::NONE);
        let mut faults = scenario.planned().faults.iter();
        if faults.any(|fault| matches!(fault.what, Fault::SmallCapacity { .. })) {
            return scenario;
        }
    }
}
