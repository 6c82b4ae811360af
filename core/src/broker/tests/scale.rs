//! Work on more logs or batches than one turn may handle.

use super::{
    Call,
    single::{CLIENT, Disk, Host, produce_request},
};
use crate::{
    event::Event,
    ids::ConnectionId,
    log::LogState,
    protocol::{
        encode_request,
        messages::{DescribeLogDirsRequestData, ProduceRequestData},
    },
};

const LOGS: usize = 1100;

fn produce_to_all() -> ProduceRequestData {
    let mut request = produce_request("0", -1, &["value"]);
    let others =
        (1..LOGS).flat_map(|topic| produce_request(&topic.to_string(), -1, &["value"]).topic_data);
    request.topic_data.extend(others);
    request
}

/// A broker after a clean restart, with a request that waits for all its logs.
fn opening_all() -> Host {
    let mut host = Host::start(Disk::default(), 1, &[]);
    (0..LOGS).for_each(|topic| host.create(&topic.to_string()));
    host.round_trip(9, &produce_to_all());

    let mut host = Host::start(host.stop(), 2, &[]);
    // The controller elects so many leaders over several timeouts.
    (0..10).for_each(|_| host.wait(1));
    assert!(host.events.contains(&Event::Ready));
    host.hold_reads();
    let bytes = encode_request(9, 7, "test", &produce_to_all())
        .unwrap()
        .slice(4..);
    host.handle(Call::Frame {
        connection: CLIENT,
        bytes,
    });
    let partitions = host.broker.replicas.partitions().iter();
    let opening =
        partitions.filter(|(_, partition)| partition.log().probe().state == LogState::Opening);
    assert_eq!(opening.count(), 128);
    host
}

fn opened_without_recovery(host: &Host) -> usize {
    let is_clean = |event: &&Event| {
        matches!(
            event,
            Event::LogOpened {
                end: 1,
                recovered: false,
                ..
            }
        )
    };
    host.events.iter().filter(is_clean).count()
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn logs_open_and_close_in_batches_and_none_is_left_out() {
    let mut host = opening_all();
    host.release_reads();
    assert_eq!(host.sent.len(), 1);
    assert_eq!(opened_without_recovery(&host), LOGS);
}

#[test]
fn a_shutdown_leaves_queued_logs_closed() {
    let mut host = opening_all();
    host.handle(Call::Stop);
    host.wait(5_000);
    host.release_reads();
    assert_eq!(opened_without_recovery(&host), 128);
    assert!(host.events.contains(&Event::CleanShutdown { found: false }));
}

#[test]
fn a_produce_with_thousands_of_batches_takes_several_turns() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("t");
    let mut request = produce_request("t", -1, &["value"]);
    let partitions = &mut request.topic_data[0].partition_data;
    *partitions = vec![partitions[0].clone(); 5000];
    assert!(host.round_trip_on(CLIENT, 9, &request).is_none());
    host.wait(0);
    assert!(host.sent.pop_front().is_some());
    assert_eq!(host.end_offset("t"), 5000);
}

#[test]
fn describe_log_dirs_opens_no_log_and_reports_the_sizes_of_open_ones() {
    let sizes = |host: &mut Host| {
        let request = DescribeLogDirsRequestData::default().with_topics(None);
        let topics = host.round_trip(4, &request).results.remove(0).topics;
        Vec::from_iter(topics.iter().map(|it| it.partitions[0].partition_size))
    };
    let mut host = Host::start(Disk::default(), 1, &[]);
    for topic in 0..100 {
        let name = format!("{topic:03}");
        host.create(&name);
        (0..topic % 3).for_each(|_| assert_eq!(host.produce(&name, -1, &["value"]).0, 0));
    }
    let expected = Vec::from_iter((0..100).map(|topic| topic % 3 * 73));
    assert_eq!(sizes(&mut host), expected);
    assert!(host.disk.paths_in("000-0").is_empty());

    let mut host = Host::start(host.stop(), 2, &[]);
    let open = host.disk.open_files();
    assert_eq!(sizes(&mut host), expected);
    assert_eq!(host.disk.open_files(), open);
    assert_eq!(host.produce("001", -1, &["value"]).0, 0);
    assert_eq!(sizes(&mut host)[1], 2 * 73);
}

#[test]
fn describe_log_dirs_requests_that_waited_together_are_answered_in_separate_turns() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("t");
    assert_eq!(host.produce("t", -1, &["value"]).0, 0);
    let mut host = Host::start(host.stop(), 2, &[]);

    let request = DescribeLogDirsRequestData::default().with_topics(None);
    let bytes = encode_request(4, 1, "", &request).unwrap().slice(4..);
    let connections = [10, 11, 12, 13].map(ConnectionId);
    for connection in connections {
        let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 5000));
        let listener = 0;
        let connected = Call::Connected {
            connection,
            peer,
            listener,
        };
        host.broker.call(host.now, connected);
        let bytes = bytes.clone();
        host.broker
            .call(host.now, Call::Frame { connection, bytes });
    }
    host.handle(Call::Closed {
        connection: connections[0],
    });

    for responded in [1, 2, 3, 3] {
        assert_eq!(host.sent.len(), responded);
        assert_eq!(
            host.broker.deadline() <= Some(host.now.instant),
            responded < 3
        );
        host.handle(Call::Timeout);
    }
}
