//! Tests the client driver against slow and stalled brokers.

use std::{
    collections::VecDeque,
    io::{Read as _, Write as _},
    net::TcpListener,
    thread,
};

use bytes::Bytes;

use super::*;

const FRAME: usize = 1 << 20;

/// Several times as much as sockets buffer.
const FRAMES: usize = 32;

/// Connects, sends all frames, and emits an event.
struct Talker {
    outputs: VecDeque<ClientOutput<()>>,
}

impl Talker {
    fn driver(listener: &TcpListener) -> Driver<Self> {
        let port = listener.local_addr().unwrap().port();
        let connect = ClientOutput::Connect {
            connection: ConnectionId(1),
            to: Address::new("127.0.0.1", port),
        };
        let outputs = VecDeque::from([connect]);
        Driver::new(Self { outputs }, 1_000)
    }
}

impl ClientMachine for Talker {
    type Event = ();

    fn handle(&mut self, _now: Now, input: ClientInput) {
        if let ClientInput::Connected { connection } = input {
            let frame = Bytes::from(vec![0; FRAME]);
            let send = ClientOutput::Send { connection, frame };
            self.outputs.extend(vec![send; FRAMES]);
            self.outputs.push_back(ClientOutput::Event(()));
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput<()>> {
        self.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

#[tokio::test]
async fn finish_sends_everything_to_a_slow_broker_that_responds() {
    let listener = listen();
    let mut driver = Talker::driver(&listener);
    let broker = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut buffer = vec![0; 64 << 10];
        let mut total = 0;
        while stream.read_exact(&mut buffer).is_ok() {
            total += buffer.len();
            // One frame of four bytes.
            stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0]).unwrap();
            thread::sleep(Duration::from_millis(10));
        }
        total
    });
    assert!(matches!(driver.next().await, DriverEvent::Event(())));
    // The whole transfer takes three times this timeout.
    let left = driver.finish(Duration::from_millis(1_500)).await;
    assert_eq!(left, 0);
    assert_eq!(broker.join().unwrap(), FRAMES * FRAME);
}

#[tokio::test]
async fn unsent_bytes_are_counted() {
    for hangs_up in [false, true] {
        let listener = listen();
        let mut driver = Talker::driver(&listener);
        assert!(matches!(driver.next().await, DriverEvent::Event(())));
        // The system has accepted the connection, and ends it with the listener.
        let listener = (!hangs_up).then_some(listener);
        let left = driver.finish(Duration::from_millis(200)).await;
        assert!(left > FRAME, "{left}");
        drop(listener);
    }
}

/// Waits for a response with a short timeout.
struct Waiter {
    outputs: VecDeque<ClientOutput<bool>>,
    deadline: Option<Instant>,
}

impl ClientMachine for Waiter {
    type Event = bool;

    fn handle(&mut self, now: Now, input: ClientInput) {
        match input {
            ClientInput::Connected { .. } => self.deadline = Some(now.instant.plus_millis(300)),
            ClientInput::Frame { .. } => self.outputs.push_back(ClientOutput::Event(true)),
            ClientInput::Timeout if self.deadline.is_some_and(|at| at <= now.instant) => {
                self.outputs.push_back(ClientOutput::Event(false));
            }
            _ => {}
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput<bool>> {
        self.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

#[tokio::test]
async fn response_received_during_a_pause_does_not_time_out() {
    let listener = listen();
    let port = listener.local_addr().unwrap().port();
    let connect = ClientOutput::Connect {
        connection: ConnectionId(1),
        to: Address::new("127.0.0.1", port),
    };
    let waiter = Waiter {
        outputs: VecDeque::from([connect]),
        deadline: None,
    };
    let mut driver = Driver::new(waiter, 1_000);
    let broker = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        thread::sleep(Duration::from_millis(200));
        stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0]).unwrap();
        stream
    });
    let stand_still = async {
        time::sleep(Duration::from_millis(100)).await;
        thread::sleep(Duration::from_secs(2));
    };
    let (driver_event, ()) = tokio::join!(driver.next(), stand_still);
    assert!(matches!(driver_event, DriverEvent::Event(true)));
    drop(broker.join().unwrap());
}
