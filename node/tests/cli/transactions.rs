//! Transactions whose internal topics are lost.

use seedlog_test_support::{linked_node::Broker, linking::Writer, status::Status};

#[test]
fn status_names_the_remedy_for_transactions_whose_internal_topics_were_deleted() {
    let (_broker, side) = Broker::start("");
    side.ok("topic create t");
    let mut writers = ["one", "two"].map(|id| Writer::new(&side, "t", Some(id)));
    writers.iter_mut().for_each(|it| _ = it.write("open"));
    side.produce("t", "behind");
    side.ok("cluster status --check");

    side.ok("topic alter __transaction_state --config seedlog.protected=false");
    let mut admin = side.leader("t", 0).1;
    assert_eq!(admin.delete_topic("__transaction_state").unwrap(), 0);
    Status::await_failed(side.0[0], &[], &["lost its coordinator's state"]);
    // The next transactional producer brings the topic back, without the old state.
    Writer::new(&side, "t", Some("three"));

    for start in 0..2 {
        let place = format!("the transaction at offset {start} of t-0");
        let status = Status::await_failed(side.0[0], &[], &[&place]);
        side.shell(status.text.split('`').nth(1).unwrap()).unwrap();
    }
    Status::await_passed(side.0[0], &[]);
    assert_eq!(side.read("t"), "behind");
}
