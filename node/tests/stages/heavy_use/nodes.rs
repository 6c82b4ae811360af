//! The processes of a case, and the checks that concern them.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site, http},
    load::BACKLOG_AGE,
    node::Node,
    page_cache::Segments,
    raw::Connection,
    s3::MockS3,
    status::HTTP,
    tiering::{EARLIEST_LOCAL, LATEST, offset_in, shell},
};

/// Leaves 288 descriptors for files, and as many for connections.
const FEW_FILES: u32 = 640;

/// The default budget, and the quarter more that responses to other nodes have.
const BUDGET_MIB: u64 = 256 + 64;

/// The cache of the object store, which stays filled.
const STORE_CACHE_MIB: u64 = 32;

/// What may stay after the clients have left: the state of groups and sessions, and gaps in the heap.
const KEPT_MIB: u64 = 48;

/// A partition with 48 producers has about 40 KiB of state, whose small allocations also keep the gaps between them resident.
const KEPT_KIB_PER_PARTITION: u64 = 64;

/// What the nodes of a case need to know about it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) nodes: usize,
    pub(crate) partitions: i32,
    pub(crate) compacts: bool,
    pub(crate) has_few_files: bool,
    /// Without a number, a node chooses its threads for this machine.
    pub(crate) io_threads: Option<usize>,
}

impl Setup {
    pub(crate) const fn plain(nodes: usize, partitions: i32) -> Self {
        Self {
            nodes,
            partitions,
            compacts: false,
            has_few_files: false,
            io_threads: None,
        }
    }
}

pub(crate) struct Cluster {
    sites: Vec<Site>,
    processes: Vec<Process>,
    /// The most that a node had when it was ready: of all resident memory, and of the anonymous part.
    idle_mib: [u64; 2],
    cache_mib: u64,
    state_mib: u64,
}

impl Cluster {
    pub(crate) fn start(dir: &Path, setup: Setup, store: Option<&MockS3>) -> Self {
        let (nodes, min_isr) = (setup.nodes, setup.nodes.min(2));
        let mut settings = format!(
            "{HTTP}default.replication.factor={nodes}\noffsets.topic.replication.factor={nodes}\n\
             transaction.state.log.replication.factor={nodes}\ntransaction.state.log.min.isr={min_isr}\n\
             share.coordinator.state.topic.replication.factor={nodes}\nshare.coordinator.state.topic.min.isr={min_isr}\n"
        );
        if setup.compacts {
            // By default, a case would end before the first pass.
            settings.push_str("log.cleaner.backoff.ms=1000\n");
        }
        let nodes = Node::voters(dir, nodes, &settings).into_iter();
        let mut sites = Vec::from_iter(nodes.map(|node| node.site));
        for site in &mut sites {
            store.inspect(|store| store.store().attach(site));
            if let Some(io_threads) = setup.io_threads {
                site.pretend_cores(io_threads.max(1));
            }
            if setup.has_few_files {
                site.limit_open_files(FEW_FILES);
            }
        }
        let mut processes = Vec::from_iter(sites.iter().map(Site::launch));
        for (process, site) in processes.iter_mut().zip(&sites) {
            assert!(process.ready(Duration::from_mins(1)), "{}", site.read_log());
            if let Some(io_threads) = setup.io_threads {
                let threads = format!("io_threads={io_threads}");
                assert!(site.read_log().contains(&threads), "{}", site.read_log());
            }
        }
        Self {
            idle_mib: ["VmRSS", "RssAnon"].map(|field| most_mib(&processes, field)),
            cache_mib: store.map_or(0, |_| STORE_CACHE_MIB),
            state_mib: u64::from(setup.partitions.unsigned_abs()) * KEPT_KIB_PER_PARTITION / 1024,
            sites,
            processes,
        }
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.sites.iter().map(Site::address).collect()
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.sites[0].address().to_string()
    }

    pub(crate) fn shell(&self, script: &str) {
        let site = &self.sites[0];
        shell(site, site.address(), script).expect(script);
    }

    pub(crate) fn create(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        let mut client = Connection::to(self.sites[0].address());
        let error = client.create_replicated(topic, (partitions, -1), configs);
        assert_eq!(error.expect("a response"), 0, "creating {topic}");
        self.await_leaders(topic, partitions);
    }

    pub(crate) fn await_leaders(&self, topic: &str, partitions: i32) {
        for partition in 0..partitions {
            offset_in(&self.addresses(), (topic, partition), LATEST);
        }
    }

    /// Waits until only the object store has the records.
    pub(crate) fn await_local_deletion(&self, topic: &str, partitions: i32) {
        for partition in 0..partitions {
            let offset = |which| offset_in(&self.addresses(), (topic, partition), which);
            wait_until("the records to leave the disk", || {
                offset(EARLIEST_LOCAL) == offset(LATEST)
            });
        }
    }

    pub(crate) fn assert_running(&mut self) {
        for (process, site) in self.processes.iter_mut().zip(&self.sites) {
            // A process that has closed its sockets may not have exited yet.
            let has_panicked = site.read_log().contains("panicked");
            assert!(
                process.alive() && !has_panicked,
                "a node has exited:\n{}",
                warnings(site)
            );
        }
    }

    pub(crate) fn warnings(&self) -> String {
        self.sites.iter().map(warnings).collect()
    }

    /// Adds up the samples of these metrics over all nodes. A counter that has not appeared yet is 0.
    pub(crate) fn metrics<const N: usize>(&self, names: [&str; N]) -> [f64; N] {
        let texts = Vec::from_iter(self.sites.iter().map(|site| http(site, "/metrics")));
        names.map(|name| {
            let lines = texts.iter().flat_map(|text| text.lines());
            let values = lines.filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            values.map(|it| it.parse::<f64>().expect("a number")).sum()
        })
    }

    /// Adds up a field of `/proc/PID/io` over all nodes.
    pub(crate) fn io_count(&self, field: &str) -> f64 {
        let each = self.processes.iter().map(|process| {
            let text = fs::read_to_string(format!("/proc/{}/io", process.pid()));
            let text = text.expect("the node runs");
            let mut fields = text.lines().filter_map(|line| line.split_once(": "));
            let value = fields.find(|(name, _)| *name == field);
            value
                .and_then(|(_, value)| value.parse::<f64>().ok())
                .expect("a count")
        });
        each.sum()
    }

    /// Drops a topic's segments from the page cache.
    pub(crate) fn evict(&self, topic: &str, partitions: i32) {
        // Only what has left the tails and is on the disk can be dropped.
        thread::sleep(BACKLOG_AGE);
        rustix::fs::sync();
        for site in &self.sites {
            Segments::of(&site.log_dir(), topic, partitions).evict();
        }
    }

    /// Checks the peak, and waits for the memory to return.
    pub(crate) fn check_memory(&self) -> String {
        let [idle, idle_anonymous] = self.idle_mib;
        let peak = most_mib(&self.processes, "VmHWM") - idle;
        assert!(
            peak <= BUDGET_MIB + self.cache_mib,
            "memory rose by {peak} MiB"
        );
        // Unused buffers are freed every ten seconds.
        let deadline = Instant::now() + Duration::from_secs(25);
        loop {
            let kept = most_mib(&self.processes, "RssAnon").saturating_sub(idle_anonymous);
            let summary = format!("memory rose by {peak} MiB and kept {kept}");
            if kept <= KEPT_MIB + self.state_mib + self.cache_mib {
                return summary;
            }
            assert!(Instant::now() < deadline, "{summary}");
            thread::sleep(Duration::from_millis(200));
        }
    }
}

fn most_mib(processes: &[Process], field: &str) -> u64 {
    let each = processes.iter().map(|process| process.memory_mib(field));
    each.max().expect("a cluster has a node")
}

/// Returns the last lines of a node's log that report a problem.
fn warnings(site: &Site) -> String {
    let log = site.read_log();
    let lines = log.split_inclusive('\n').filter(|it| !it.contains("INFO"));
    let lines = Vec::from_iter(lines.filter(|it| !it.contains("event loop iteration")));
    lines[lines.len().saturating_sub(5)..].concat()
}
