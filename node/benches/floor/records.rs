//! The CPU cost of record validation and of idempotence, as ratios between workloads on the same broker.

use std::{fs, path::Path, time::Instant};

use seedlog_core::{batch::ProducerState, protocol::messages::InitProducerIdRequestData};

use crate::{
    Plan, Work,
    batch::{Request, batch_of},
    client::Client,
    measure::{Sample, Usage},
    report::{median, sorted},
    subject::Subject,
};

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    let records = (plan.request_bytes / 1024).max(1);
    // A batch with a single record costs little more than checking its header and checksum.
    let rows: [(&str, usize, bool); 3] = [
        ("one record per batch", 1, false),
        ("1 KiB records", records, false),
        ("1 KiB, idempotent", records, true),
    ];
    println!(
        "\nvalidation and idempotence: {} rounds of {} MiB",
        plan.rounds,
        plan.bytes >> 20
    );
    let mut costs: [Vec<f64>; 3] = Default::default();
    for round in 0..plan.rounds {
        for turn in 0..rows.len() {
            let at = (turn + round) % rows.len();
            let (name, records, is_idempotent) = rows[at];
            let sample = measure(plan, scratch, records, is_idempotent);
            eprintln!("round {} {name:>20}: {sample}", round + 1);
            costs[at].push(sample.cpu_per_gb());
        }
    }
    println!(
        "{:<20} {:>10} {:>14}",
        "workload", "CPU-s/GB", "to row above"
    );
    for (at, (name, ..)) in rows.iter().enumerate() {
        let pairs = costs[at].iter().zip(&costs[at.saturating_sub(1)]);
        let ratio = median(&sorted(pairs.map(|(own, above)| own / above)));
        let cost = median(&sorted(costs[at].iter().copied()));
        println!("{name:<20} {cost:>10.3} {ratio:>14.2}");
    }
}

fn measure(plan: &Plan, scratch: &Path, records: usize, is_idempotent: bool) -> Sample {
    let dir = scratch.join(format!("records-{}", std::process::id()));
    fs::create_dir_all(&dir).unwrap();
    let (mut child, address) = Subject::Seedlog.start(
        Work::Produce,
        &Request::new(plan.request_bytes, 0, -1),
        &dir,
    );
    let mut client = Client::connect(address);
    client.create_topic(1);
    let granted = client.call(
        4,
        &InitProducerIdRequestData::default().with_transactional_id(None),
    );
    assert_eq!(granted.error_code, 0, "no producer id");
    // Sequences make each request different. All workloads build theirs in advance, so that the client costs the same.
    let request = |at: usize| {
        let producer = if is_idempotent {
            ProducerState {
                producer_id: granted.producer_id,
                producer_epoch: granted.producer_epoch,
                base_sequence: i32::try_from(at * records).unwrap(),
            }
        } else {
            ProducerState::NONE
        };
        Request::with_batch(&batch_of(plan.request_bytes, records, producer), 0, -1)
    };
    let requests: Vec<Request> = (0..plan.bytes as usize / plan.request_bytes)
        .map(request)
        .collect();
    let mut send = |requests: &[Request]| {
        let bytes = (requests.len() * requests[0].bytes.len()) as u64;
        (
            client.produce(requests, bytes, Work::Produce.in_flight(), true),
            bytes,
        )
    };
    let (warm_up, measured) = requests.split_at(requests.len().div_ceil(8));
    send(warm_up);
    let (before, begin) = (Usage::of(child.id()), Instant::now());
    let sent = send(measured);
    let sample = Sample::between(&before, &Usage::of(child.id()), begin.elapsed(), sent);
    child.kill().unwrap();
    child.wait().unwrap();
    fs::remove_dir_all(&dir).unwrap();
    sample
}
