//! Focused scenarios for objects that the store corrupts, or takes late.

use seedlog_core::capacity::Capacity;
use seedlog_sim::{
    history::Acks,
    plan::{Fault, LostObjects, OperatorFault, StoreFault},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
};

const LASTING_MS: u64 = 15_000;

/// One block of a chunk is corrupted between its upload and the deletion of its local records.
pub(super) fn corrupt_chunks(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let name = Capacity::RemoteBlockBytes.name().to_owned();
    let mut scenario = scenario
        .tiered()
        .property("log.local.retention.bytes", "-2")
        .property("log.local.retention.ms", "2000")
        .topic("t0", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "16384")
        .producers(Producers::new(1, Acks::All))
        .fault_at(0, Fault::SmallCapacity { name, level: 1 })
        .lasting_ms(LASTING_MS)
        .strict();
    for _ in 0..4 {
        let loss = Fault::Operator(OperatorFault::LoseObjects(LostObjects::Bit));
        scenario = scenario.fault_at(stream.below(LASTING_MS), loss);
    }
    scenario
}

/// Uploads that extend the last remote segment time out, and are repeated with more records.
pub(super) fn late_uploads(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = scenario
        .tiered()
        .property("seedlog.remote.upload.max.wait.ms", "1000")
        .topic("t0", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "10000000")
        .producers(Producers {
            pause_ms: (50, 200),
            ..Producers::new(1, Acks::All)
        })
        .lasting_ms(2 * LASTING_MS)
        .strict();
    for at in [3_000, 3_000 + LASTING_MS] {
        let fault = *stream.pick(&[StoreFault::Late, StoreFault::Down]);
        scenario = scenario.fault_at(at, Fault::Store(fault, stream.within(3_000..=12_000)));
    }
    scenario
}
