//! A single node as one side of a cluster link.

use tempfile::TempDir;

use crate::{
    broker::{Site, http},
    linking::Side,
    node::Node,
    paths::temp_dir,
    running::wait_until,
};

pub const SETTINGS: &str = "seedlog.link.sync.interval.ms=100\noffsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n\
    group.initial.rebalance.delay.ms=0\nseedlog.http.listener=127.0.0.1:0\nseedlog.http.security.listener=PLAINTEXT\n";

#[derive(Debug)]
pub struct Broker {
    pub node: Node,
    pub directory: TempDir,
}

impl Broker {
    pub fn start(more: &str) -> (Self, Side) {
        let directory = temp_dir();
        let site = Site::new(directory.path(), None, &format!("{SETTINGS}{more}"));
        let side = Side(vec![site.address()]);
        let mut node = Node::new(site);
        node.start();
        (Self { node, directory }, side)
    }

    pub fn await_metric(&self, sample: &str) {
        wait_until(sample, || {
            http(&self.node.site, "/metrics").contains(sample)
        });
    }
}
