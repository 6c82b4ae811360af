//! SIGTERM to every node of a cluster.

use std::{
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{
    node::Node,
    paths::temp_dir,
    raw::Connection,
    status::{HTTP, Status, assert_ready},
    tiering::shell,
};

/// Docker sends SIGKILL after 10 s. A node that takes half of that has waited for an election that cannot happen.
const EXIT_MAX: Duration = Duration::from_secs(5);

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn nodes_that_stop_together_wait_for_no_successor() {
    let dir = temp_dir();
    let mut nodes = Node::voters(dir.path(), 3, &format!("{HTTP}min.insync.replicas=2"));
    Node::start_together(&mut nodes);
    let address = nodes[0].site.address();
    let created = Connection::to(address).create_replicated("orders", (6, 3), &[]);
    assert_eq!(created.unwrap(), 0);

    // The order in which the nodes leave differs from round to round.
    for _ in 0..3 {
        shell(&nodes[0].site, address, "seq 100 | seedlog produce orders").unwrap();
        let began = Instant::now();
        thread::scope(|scope| {
            for node in &mut nodes {
                scope.spawn(|| assert!(node.stop().success()));
            }
        });
        let took = began.elapsed();
        println!("all exited within {took:.1?}");
        assert!(took < EXIT_MAX, "a node took {took:.1?}");

        Node::start_together(&mut nodes);
        Status::await_passed(address, &[]);
        assert_ready(nodes.iter().map(|node| &node.site));
    }
    let line = "seedlog consume orders --from-beginning --exit-at-end";
    let records = shell(&nodes[0].site, address, line).unwrap();
    assert_eq!(records.lines().count(), 300);
}
