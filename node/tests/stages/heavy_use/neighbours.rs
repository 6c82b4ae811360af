//! Times fast readers of one topic, alone and beside 200 paused or slow readers of another.

use std::{
    io,
    net::{Shutdown, SocketAddr, TcpStream},
    path::Path,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use seedlog_test_support::{
    load::{Consumer, FetchLimits},
    s3::MockS3,
};

use crate::{
    cases::Kind,
    link::{Link, Pace},
    member::{Group, Member},
    nodes::{Cluster, Setup},
    reads::{self, Reads},
    topics::{self, PARTITIONS},
};

const SLOWDOWN_MAX: f64 = 2.0;

/// The neighbours are this many consumers, and as many members of share groups.
const NEIGHBOURS_PER_KIND: usize = 100;

/// The topics, and the records in each of their partitions: 64 and 256 MB in all, both more than the cache of the object store.
const CROWDED: (&str, i64) = ("crowded", 160);
const FAST: (&str, i64) = ("fast", 640);

/// A fast reader's time is the median of this many runs.
const RUNS: usize = 5;
/// A run ends after this time, or after the passes through the topic. Runs are compared by their time per byte.
const RUN_TIME: Duration = Duration::from_millis(600);
const PASSES_MAX: usize = 4;

pub(crate) fn run(dir: &Path, kind: Kind, pace: Pace) -> String {
    let store = (kind == Kind::Tiered).then(MockS3::start);
    let setup = Setup {
        compacts: kind == Kind::Compacted,
        ..Setup::plain(1, 2 * PARTITIONS)
    };
    let mut cluster = Cluster::start(dir, setup, store.as_ref());
    let address = cluster.addresses()[0];
    for (topic, end) in [CROWDED, FAST] {
        topics::fill(&cluster, topic, kind, end);
    }
    let crowd_groups = Group::create_all(address, CROWDED.0, NEIGHBOURS_PER_KIND);
    // A group reads a topic only once.
    let mut fast_groups = Group::create_all(address, FAST.0, 2 * RUNS * PASSES_MAX);

    let before = Reads::of(&cluster);
    let alone = time_fast_readers(address, &mut fast_groups);
    let without_crowd = Reads::of(&cluster);
    let crowd = Crowd::start(address, &crowd_groups, pace);
    // The broker answers the neighbours, and fills their sockets.
    thread::sleep(Duration::from_secs(2));
    let offered = Reads::of(&cluster).since(without_crowd).delivered / 1e6;
    let beside = time_fast_readers(address, &mut fast_groups);
    let reads = Reads::of(&cluster).since(before);
    cluster.assert_running();
    crowd.stop();

    let [consumer, member] = [0, 1].map(|it| {
        let (alone, beside) = (alone[it], beside[it]);
        if beside.is_finite() {
            format!("took x{:.2} of {alone:.2} s/GB", beside / alone)
        } else {
            format!("stalled ({alone:.2} s/GB alone)")
        }
    });
    let summary = format!(
        "the consumer {consumer} and the member {member}, beside responses of {offered:.0} MB"
    );
    let is_prompt = |it: usize| alone[it].is_finite() && beside[it] <= SLOWDOWN_MAX * alone[it];
    assert!(is_prompt(0) && is_prompt(1), "delayed: {summary}");
    format!("{summary}, {}", reads::check(&[("read", reads)]))
}

/// Returns the seconds per GB of a consumer and of a member.
fn time_fast_readers(address: SocketAddr, groups: &mut Vec<Group>) -> [f64; 2] {
    let consumer = median_time(|| {
        let starts = (0..PARTITIONS).map(|partition| (partition, 0));
        let consumer = Consumer::new(
            Link::open(address, Pace::Fast),
            FAST.0,
            starts,
            FetchLimits::JAVA,
        );
        Reader::Consumer(consumer)
    });
    let member = median_time(|| {
        let group = groups.pop().expect("there is one for each pass");
        let member = Member::new(
            Link::open(address, Pace::Fast),
            &group,
            PARTITIONS,
            FetchLimits::JAVA,
        );
        Reader::Member(Box::new(member))
    });
    [consumer, member]
}

/// Returns seconds per GB, which are infinite if a response does not come.
fn median_time(mut new_reader: impl FnMut() -> Reader) -> f64 {
    let mut times = Vec::new();
    for _ in 0..RUNS {
        let (begin, mut bytes) = (Instant::now(), 0);
        for _ in (0..PASSES_MAX).take_while(|_| begin.elapsed() < RUN_TIME) {
            let mut reader = new_reader();
            while !reader.has_reached(FAST.1) && begin.elapsed() < RUN_TIME {
                match reader.fetch() {
                    Ok(more) => bytes += more,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        return f64::INFINITY;
                    }
                    Err(error) => panic!("a fast reader was disconnected: {error}"),
                }
            }
        }
        times.push(begin.elapsed().as_secs_f64() * 1e9 / bytes as f64);
    }
    times.sort_by(f64::total_cmp);
    times[RUNS / 2]
}

enum Reader {
    Consumer(Consumer<Link>),
    Member(Box<Member>),
}

impl Reader {
    fn fetch(&mut self) -> io::Result<u64> {
        match self {
            Self::Consumer(consumer) => consumer.fetch(),
            Self::Member(member) => member.fetch(),
        }
    }

    fn has_reached(&self, end: i64) -> bool {
        match self {
            Self::Consumer(consumer) => consumer.is_at_end(),
            Self::Member(member) => member.offsets.iter().all(|offset| *offset >= end),
        }
    }
}

/// The neighbours.
struct Crowd {
    sockets: Vec<TcpStream>,
    /// Each fetches until it gets an error.
    threads: Vec<JoinHandle<io::Error>>,
}

impl Crowd {
    fn start(address: SocketAddr, groups: &[Group], pace: Pace) -> Self {
        let (mut sockets, mut threads) = (Vec::new(), Vec::new());
        for (number, group) in (0..).zip(groups) {
            // A response of Java's size outlasts the case. Smaller ones make their readers come back.
            let mut limits = FetchLimits::JAVA;
            if pace == Pace::Slow && number % 4 == 0 {
                limits.max_bytes = 256 << 10;
            }

            // Readers that are in step would share what the broker reads or downloads.
            let starts = (0..PARTITIONS).map(|partition| (partition, number));
            let [first, second] = [(); 2].map(|()| Link::open(address, pace));
            sockets.extend([first.handle(), second.handle()]);
            let readers = [
                Reader::Consumer(Consumer::new(first, CROWDED.0, starts, limits)),
                Reader::Member(Box::new(Member::new(second, group, PARTITIONS, limits))),
            ];
            for mut reader in readers {
                threads.push(thread::spawn(move || {
                    loop {
                        if let Err(error) = reader.fetch() {
                            return error;
                        }
                    }
                }));
            }
        }
        Self { sockets, threads }
    }

    fn stop(self) {
        for thread in self.threads.into_iter().filter(JoinHandle::is_finished) {
            let error = thread.join().expect("a neighbour gets no error code");
            let has_paused = error.kind() == io::ErrorKind::WouldBlock;
            assert!(has_paused, "a neighbour was disconnected: {error}");
        }
        for socket in self.sockets {
            let _already_closed = socket.shutdown(Shutdown::Both);
        }
    }
}
