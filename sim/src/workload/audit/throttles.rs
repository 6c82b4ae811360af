//! Sets replication throttles and a quota for good, and then writes as fast as that quota allows.

use seedlog_core::protocol::messages as m;

use super::{
    Auditor,
    access::{RATE, set_quota},
    defaults::{BROKER, TOPIC, set},
    partition::Partition,
    script::{Step, check, only, succeeded},
    writes::plain,
};

/// Bytes per second, about a tenth of what the clients write to the throttled topic.
const REPLICATION_RATE: &str = "500";
/// Twice what passes without throttling.
const BYTES: usize = 20 * RATE;
/// Covers a pause of the broker.
const SLACK_MS: u64 = 4_000;

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let log = Partition::temporary(auditor, &[("retention.ms", "-1")]).await?;
    for side in ["leader", "follower"] {
        let (rate, replicas) = (
            format!("{side}.replication.throttled.rate"),
            format!("{side}.replication.throttled.replicas"),
        );
        let topic = (TOPIC, auditor.plan.target.topic.as_str());
        succeeded(set(&log.broker, (BROKER, ""), &rate, REPLICATION_RATE).await?)?;
        succeeded(set(&log.broker, topic, &replicas, "*").await?)?;
    }
    set_quota(&log, "producer_byte_rate", false).await?;
    // Leaves time for the quota to arrive.
    auditor.io.sleep(500).await;

    let batch = plain(RATE, 0);
    let (mut throttle_ms, mut total_ms) = (0, 0);
    for _ in 0..BYTES.div_ceil(batch.len()) {
        let request = log.produce_request(batch.clone());
        log.broker.send_as(&log.topic, 9, &request);
        let response = log
            .broker
            .receive_within::<m::ProduceRequestData>(9, throttle_ms + SLACK_MS)
            .await?;
        throttle_ms = response.throttle_time_ms.unsigned_abs().into();
        total_ms += throttle_ms;
        succeeded(only(only(response.responses)?.partition_responses)?.error_code)?;
    }
    let due_ms = (BYTES * 1_000 / RATE) as u64;
    check(
        (1..=2 * due_ms).contains(&total_ms),
        "a client above its quota is throttled, and gets at least half of that quota",
        format_args!("{BYTES} bytes at {RATE} per second were throttled for {total_ms} ms"),
    )
}
