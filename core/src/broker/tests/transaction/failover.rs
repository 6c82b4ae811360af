//! Three brokers: a prepared transaction completes whichever of them fails.

use super::*;

#[test]
fn prepared_transaction_completes_after_its_leader_and_coordinator_fail() {
    for is_commit in [true, false] {
        let mut net = Net::configured(3, &[("seedlog.replica.stall.timeout.ms", "0")]);
        net.await_ready();
        net.run(3_000, |_| false);
        net.create(0, "orders");
        net.run(100, |_| false);
        let leader = net.leader(0, "orders").unwrap();
        let mut homes = ["a", "b", "c", "d"]
            .into_iter()
            .map(|name| (name, (&mut net, 0).find(1, name)));
        let (name, coordinator) = homes.find(|(_, at)| *at != leader).unwrap();
        net.run(100, |_| false);
        let producer = (&mut net, coordinator).init(name);
        assert_eq!((&mut net, leader).write(V2, producer, 0), Ok(0));
        net.power_off(leader);
        // The decision is in the coordinator's log, but waits for the dead follower.
        assert_eq!(
            (&mut net, coordinator).end(V2, producer, is_commit),
            Err(ErrorCode::CoordinatorNotAvailable)
        );
        net.kill(coordinator);
        net.start(leader);
        net.run(40_000, |_| false);
        let (new_leader, new_coordinator) = (
            net.leader(leader, "orders").unwrap(),
            (&mut net, leader).find(1, name),
        );
        let (batches, stable, aborted) = (&mut net, new_leader).read(0);
        assert!(
            batches.len() >= 2 && aborted.is_empty() == is_commit,
            "{batches:?} {aborted:?}"
        );
        let next = (&mut net, new_coordinator)
            .end(V2, producer, is_commit)
            .unwrap();
        assert_eq!((&mut net, new_leader).write(V2, next, 0), Ok(stable));
    }
}

#[test]
fn deposed_coordinator_does_not_verify_a_transaction_that_its_successor_ended() {
    let mut net = Net::new(3);
    net.await_ready();
    net.create(0, "orders");
    net.run(1_000, |_| false);
    let deposed = (&mut net, 0).find(1, "a");
    net.run(100, |_| false);
    let producer = (&mut net, deposed).init("a");
    assert_eq!((&mut net, deposed).add(producer), Ok(()));
    let verify = |net: &mut Net| {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(text("orders"))
            .with_partitions(vec![0]);
        let transaction = add_partitions_to_txn_request::AddPartitionsToTxnTransaction {
            transactional_id: text(producer.name),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            verify_only: true,
            topics: vec![topic],
            ..Default::default()
        };
        let request = AddPartitionsToTxnRequestData::default().with_transactions(vec![transaction]);
        let response = net.round_trip(deposed, 4, &request);
        result(
            response.results_by_transaction[0].topic_results[0].results_by_partition[0]
                .partition_error_code,
        )
    };
    assert_eq!(verify(&mut net), Ok(()));

    let paused = net.nodes[deposed].broker.take();
    net.power_off(deposed);
    net.run(30_000, |_| false);
    let successor = (&mut net, (deposed + 1) % 3).find(1, "a");
    assert_eq!((&mut net, successor).end(V1, producer, false), Ok(producer));
    net.run(1_000, |_| false);
    net.nodes[deposed].broker = paused;
    assert!(verify(&mut net).is_err_and(ErrorCode::is_retriable));
}
