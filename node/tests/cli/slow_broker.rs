//! Client backpressure and timeouts, against a mock broker that reads only as fast as the test receives its batches. It leads the
//! one partition of topic `t`, and never responds to Fetch or to controller requests.

use std::{
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    process::Child,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::{
    batch::Records,
    protocol::{
        DecodeLimits, KafkaString, Listener, RequestBody, ResponseBody, api_versions,
        decode_request, encode_response,
        messages::{
            ApiVersionsResponseData, DescribeClusterBroker, DescribeClusterResponseData,
            DescribeConfigsResponseData, DescribeConfigsResult, MetadataResponseBroker,
            MetadataResponseData, MetadataResponsePartition, MetadataResponseTopic,
        },
    },
};
use tokio::{net::TcpSocket, runtime};

use crate::{command, errors, run};

/// Binds a listener with small receive buffers.
fn bind() -> io::Result<TcpListener> {
    let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
    let _entered = runtime.enter();
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(64 << 10)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let listener = socket.listen(16)?.into_std()?;
    listener.set_nonblocking(false)?;
    Ok(listener)
}

/// Returns the broker's address and its received batches. It reads no further until the test takes a batch.
fn listen() -> (String, Receiver<Bytes>) {
    let listener = bind().unwrap();
    let at = listener.local_addr().unwrap();
    let (sender, batches) = sync_channel(0);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let sender = sender.clone();
            // It fails when the client closes its end.
            thread::spawn(move || serve(client, at, &sender));
        }
    });
    (at.to_string(), batches)
}

fn serve(mut client: TcpStream, at: SocketAddr, batches: &SyncSender<Bytes>) -> io::Result<()> {
    loop {
        let mut size = [0; 4];
        client.read_exact(&mut size)?;
        let mut frame = vec![0; usize::try_from(u32::from_be_bytes(size)).unwrap()];
        client.read_exact(&mut frame)?;
        let frame = Bytes::from(frame);
        let request = decode_request(&frame, &DecodeLimits::new(Listener::Broker)).unwrap();
        let response: ResponseBody = match request.body {
            RequestBody::ApiVersions(_) => ApiVersionsResponseData {
                api_keys: api_versions(Listener::Broker),
                ..Default::default()
            }
            .into(),
            RequestBody::Metadata(_) => metadata(at).into(),
            RequestBody::DescribeCluster(_) => cluster(at).into(),
            RequestBody::DescribeConfigs(requested) => {
                let results = requested
                    .resources
                    .iter()
                    .map(|requested| DescribeConfigsResult {
                        resource_type: requested.resource_type,
                        resource_name: requested.resource_name.clone(),
                        ..Default::default()
                    });
                let results = results.collect();
                DescribeConfigsResponseData {
                    results,
                    ..Default::default()
                }
                .into()
            }
            RequestBody::Produce(produce) => {
                let partitions = produce
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter());
                for records in partitions.filter_map(|partition| partition.records.clone()) {
                    batches.send(records).map_err(io::Error::other)?;
                }
                continue;
            }
            _ => continue,
        };
        let (version, id) = (request.header.version, request.header.correlation_id);
        client.write_all(&encode_response(version, id, response).unwrap())?;
    }
}

fn metadata(at: SocketAddr) -> MetadataResponseData {
    let broker = MetadataResponseBroker {
        node_id: 1,
        host: KafkaString::from(at.ip().to_string()),
        port: i32::from(at.port()),
        ..Default::default()
    };
    let partition = MetadataResponsePartition {
        leader_id: 1,
        replica_nodes: vec![1],
        isr_nodes: vec![1],
        ..Default::default()
    };
    let topic = MetadataResponseTopic {
        name: Some(KafkaString::from_static("t")),
        partitions: vec![partition],
        ..Default::default()
    };
    MetadataResponseData {
        brokers: vec![broker],
        controller_id: 1,
        topics: vec![topic],
        ..Default::default()
    }
}

fn cluster(at: SocketAddr) -> DescribeClusterResponseData {
    let broker = DescribeClusterBroker {
        broker_id: 1,
        host: KafkaString::from(at.ip().to_string()),
        port: i32::from(at.port()),
        ..Default::default()
    };
    DescribeClusterResponseData {
        brokers: vec![broker],
        controller_id: 1,
        ..Default::default()
    }
}

/// Far more than the command may buffer.
const LINES: usize = 64_000;

/// A line of a thousand bytes.
fn line(number: usize) -> String {
    format!("{number:0999}\n")
}

/// Writes lines to a command until it stops reading.
struct Writer {
    taken: Arc<AtomicUsize>,
    thread: JoinHandle<io::Result<()>>,
}

impl Writer {
    fn start(process: &mut Child) -> Self {
        let mut stdin = process.stdin.take().unwrap();
        let taken = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&taken);
        let thread = thread::spawn(move || {
            for number in 0..LINES {
                stdin.write_all(line(number).as_bytes())?;
                count.store(number + 1, Ordering::Relaxed);
            }
            Ok(())
        });
        Self { taken, thread }
    }

    /// Waits until the command stops reading; returns the number of lines written.
    fn await_stall(&self) -> usize {
        let mut held = 0;
        loop {
            thread::sleep(Duration::from_millis(500));
            let before = std::mem::replace(&mut held, self.taken.load(Ordering::Relaxed));
            // More than the pipe buffers before the command starts reading.
            if held > 1_000 && held == before {
                return held;
            }
        }
    }
}

#[test]
fn input_waits_for_a_broker_that_reads_slowly_and_all_of_it_arrives() {
    let (address, batches) = listen();
    let mut process = command(&address, "produce -t t --acks 0").spawn().unwrap();
    let writer = Writer::start(&mut process);
    let held = writer.await_stall();
    assert!(held < LINES * 3 / 4, "{held} lines taken, none read");
    let mut next = 0;
    while next < LINES {
        let batch = batches.recv_timeout(Duration::from_secs(30)).unwrap();
        for record in &Records::open(&batch, usize::MAX).unwrap() {
            let value = record.unwrap().value.unwrap();
            assert!(line(next).as_bytes().strip_suffix(b"\n") == Some(value));
            next += 1;
        }
    }
    writer.thread.join().unwrap().unwrap();
    let output = process.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", errors(&output));
}

#[test]
fn lines_that_the_broker_does_not_take_are_a_failure() {
    // Socket buffer sizes vary between systems, so measure how much input makes the command block.
    let (address, _batches) = listen();
    let mut process = command(&address, "produce -t t --acks 0").spawn().unwrap();
    let writer = Writer::start(&mut process);
    let held = writer.await_stall();
    process.kill().unwrap();
    process.wait().unwrap();
    assert!(writer.thread.join().unwrap().is_err());
    let (address, _batches) = listen();
    // With slightly less input, the command reads all of it but cannot send the last part.
    let input: String = (0..held.saturating_sub(500)).map(line).collect();
    // On a busy machine the second run may take less input, and then waits for the delivery timeout.
    let line = "produce -t t --acks 0 --timeout-ms 2000 --delivery-timeout-ms 10000";
    let output = run(&address, line, input.as_bytes());
    assert_eq!(output.status.code(), Some(1));
    let text = errors(&output);
    assert!(text.contains("lines are missing"), "{text}");
}

#[test]
fn produce_ends_when_a_broker_takes_nothing_while_lines_still_come() {
    let (address, _batches) = listen();
    let line = "produce -t t --acks 0 --delivery-timeout-ms 2000";
    let mut process = command(&address, line).spawn().unwrap();
    let writer = Writer::start(&mut process);
    let output = process.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = errors(&output);
    assert!(text.contains("read no data for 2000 ms"), "{text}");
    assert!(writer.thread.join().unwrap().is_err());
}

#[test]
fn partitions_that_were_not_read_to_their_end_are_named() {
    let (address, _batches) = listen();
    for flags in ["--timeout-ms 2000", "--timeout-ms 2000 --exit-at-end"] {
        let line = format!("consume -t t --from-beginning {flags}");
        let output = run(&address, &line, b"");
        assert_eq!(output.status.code(), Some(1), "{flags}");
        let text = errors(&output);
        assert!(text.contains("to their end: t-0"), "{text}");
    }
}

#[test]
fn partial_status_is_shown_when_the_quorum_does_not_respond() {
    let (address, _batches) = listen();
    let output = run(&address, "cluster status --timeout-ms 2000", b"");
    assert_eq!(output.status.code(), Some(1));
    let shown = String::from_utf8_lossy(&output.stdout);
    assert!(shown.contains(&address), "{shown}");
    assert!(
        shown.contains("Partitions: 1, 0 under-replicated"),
        "{shown}"
    );
    let text = errors(&output);
    assert!(text.contains("quorum has no leader, or cannot"), "{text}");
}

#[test]
fn change_that_no_controller_decided_on_may_still_happen() {
    let (address, _batches) = listen();
    for line in ["topic create x", "topic delete t"] {
        let output = run(&address, &format!("{line} --timeout-ms 1000"), b"");
        assert_eq!(output.status.code(), Some(1));
        let text = errors(&output);
        assert!(text.contains("may still happen"), "{text}");
    }
}
