//! A toy state machine and its client, for testing the driver without a broker.
//!
//! A frame is a command followed by its argument. Every command except `Close` gets a response, in request order.

mod server;

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use bytes::{BufMut, Bytes, BytesMut};
use seedlog_core::{
    broker::{Call, Effect},
    event::Event,
    ids::ConnectionId,
    storage::{
        Completion, FileId, FileOp, FilePath, FileRange, Frame, Generation, Head, LogDirId, Owner,
        Part, StorageQueue, SyncTarget, WriteData,
    },
    time::{Instant, Now},
};
use seedlog_server::Machine;

pub(crate) use self::server::{Client, Server, TIMEOUT, frame};

pub(crate) const ECHO: u8 = b'e';
pub(crate) const APPEND: u8 = b'a';
pub(crate) const APPEND_DURABLY: u8 = b'd';
/// Argument: position (u64) and length (u32) in the log.
pub(crate) const RANGE: u8 = b'r';
/// Argument: length (u32) of a response of zeros.
pub(crate) const ZEROS: u8 = b'z';
pub(crate) const CLOSE: u8 = b'c';
/// Argument: milliseconds (u64) until the response.
pub(crate) const LATER: u8 = b'l';
/// Truncates the log to the length in its argument (u64).
pub(crate) const TRUNCATE: u8 = b't';
/// Returns the number of fsyncs requested so far (u64).
pub(crate) const SYNCS: u8 = b's';
/// Blocks the thread for the milliseconds in its argument (u64), then responds.
pub(crate) const STALL: u8 = b'w';
/// Creates the given number of files (u32), then responds.
pub(crate) const MAKE_FILES: u8 = b'm';
/// Reads the first MiB of the log the given number of times (u32), sequentially, then responds.
pub(crate) const READ_OFTEN: u8 = b'o';
/// Starts a [`Probe`] of the given port (u16), which runs beside the next `MAKE_FILES` or `READ_OFTEN`.
pub(crate) const START_PROBE: u8 = b'P';
/// The probe's request: appends a byte to the log.
const PROBE: u8 = b'p';
/// Returns the number of the probe's round trips that ended while that job was under way (u32).
pub(crate) const PROBE_ROUNDS: u8 = b'R';
/// Reports a fatal error.
pub(crate) const FAIL: u8 = b'f';
/// Connects to the given port (u16), forwards the remaining bytes and relays the response, which is empty if the peer is gone.
pub(crate) const DIAL: u8 = b'n';

/// A second client, which the toy itself drives. Its next request is in the socket before the event loop polls again, so its round
/// trips count the loop's turns. Those of a client on another thread would also depend on when that thread gets a core.
#[derive(Debug)]
struct Probe {
    client: Client,
    rounds: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Toy {
    storage: StorageQueue,
    outputs: VecDeque<Effect>,
    log: Option<FileId>,
    end: u64,
    /// Pending operations by number, each with its waiting connection.
    waiting: VecDeque<(u64, ConnectionId, bool)>,
    /// Connections whose appends are written and wait for the next fsync.
    written: Vec<ConnectionId>,
    syncs: u64,
    /// The directory was fsynced after the log's creation.
    dir_synced: bool,
    later: Vec<(Instant, ConnectionId)>,
    /// By outbound connection: the requesting connection and its request.
    dialled: HashMap<ConnectionId, (ConnectionId, Bytes)>,
    dials: u64,
    /// The requested number of files, and the requester.
    makes_files: Option<(u64, ConnectionId)>,
    files_made: u64,
    /// The requested number of reads, and the requester.
    reads_often: Option<(u32, ConnectionId)>,
    reads_done: u32,
    probe: Option<Probe>,
    /// Never completes its shutdown, as if its disk hung.
    stuck: bool,
    ready: bool,
}

impl Toy {
    pub(crate) fn start() -> Self {
        let mut toy = Self::default();
        let dir = FilePath::root(LogDirId(0)).join("toy-0");
        toy.storage
            .submit(OWNER, FileOp::CreateDir { dir: dir.clone() });
        let file = toy.storage.new_file();
        toy.storage.submit(
            OWNER,
            FileOp::Open {
                file,
                path: dir.join("log"),
                create: true,
            },
        );
        toy.log = Some(file);
        toy
    }

    pub(crate) fn start_stuck(stuck: bool) -> Self {
        Self {
            stuck,
            ..Self::start()
        }
    }

    fn frame(&mut self, now: Now, connection: ConnectionId, bytes: &Bytes) {
        let Some((&command, _)) = bytes.split_first() else {
            self.outputs.push_back(Effect::Close { connection });
            return;
        };
        let argument = bytes.slice(1..);
        match command {
            ECHO => self.send(connection, whole(&argument)),
            APPEND | APPEND_DURABLY => {
                let seq = self.append(OWNER, &argument);
                self.waiting
                    .push_back((seq, connection, command == APPEND_DURABLY));
            }
            RANGE => self.range(connection, &argument),
            ZEROS => {
                let len = u32::from_be_bytes(argument[..4].try_into().unwrap());
                let zeros = vec![0; len as usize];
                self.send(connection, whole(&zeros));
            }
            LATER => {
                let millis = u64::from_be_bytes(argument[..8].try_into().unwrap());
                self.later
                    .push((now.instant.plus_millis(millis), connection));
            }
            TRUNCATE => {
                let len = u64::from_be_bytes(argument[..8].try_into().unwrap());
                self.end = len;
                let file = self.log.unwrap();
                let id = self.storage.submit(OWNER, FileOp::Truncate { file, len });
                self.waiting.push_back((id.seq, connection, false));
            }
            MAKE_FILES => self.make_files(connection, &argument),
            READ_OFTEN => {
                let count = u32::from_be_bytes(argument[..4].try_into().unwrap());
                self.reads_often = Some((count, connection));
                self.read_on();
                self.send_probe();
            }
            START_PROBE => {
                let port = u16::from_be_bytes(argument[..2].try_into().unwrap());
                let client = Client::connect(SocketAddr::from(([127, 0, 0, 1], port)));
                self.probe = Some(Probe { client, rounds: 0 });
                self.send(connection, whole(b""));
            }
            PROBE => {
                let seq = self.append(PROBER, &argument);
                self.waiting.push_back((seq, connection, false));
            }
            PROBE_ROUNDS => {
                let rounds = self.probe.as_ref().unwrap().rounds;
                self.send(connection, whole(&rounds.to_be_bytes()));
            }
            SYNCS => self.send(connection, whole(&self.syncs.to_be_bytes())),
            STALL => {
                let millis = u64::from_be_bytes(argument[..8].try_into().unwrap());
                std::thread::sleep(Duration::from_millis(millis));
                self.send(connection, whole(b"stalled"));
            }
            DIAL => self.dial(connection, &argument),
            FAIL => {
                let message = "the toy is broken; get another one".to_owned();
                self.outputs
                    .push_back(Effect::Event(Event::Fatal { message }));
                self.outputs.push_back(Effect::Stopped);
            }
            _ => self.outputs.push_back(Effect::Close { connection }),
        }
    }

    fn append(&mut self, owner: Owner, bytes: &Bytes) -> u64 {
        let at = self.end;
        self.end += bytes.len() as u64;
        let split = bytes.len().min(10);
        let data = WriteData {
            head: Head::new(&bytes[..split]).unwrap(),
            body: bytes.slice(split..),
            leaves_reserve: true,
        };
        let file = self.log.unwrap();
        let write = FileOp::Write { file, at, data };
        self.storage.submit(owner, write).seq
    }

    fn send_probe(&mut self) {
        if let Some(probe) = &mut self.probe {
            probe.client.send(PROBE, b"x");
        }
    }

    fn probe_appended(&mut self) {
        let makes_files = self
            .makes_files
            .is_some_and(|(count, _)| self.files_made < count);
        let reads = self
            .reads_often
            .is_some_and(|(count, _)| self.reads_done < count);
        if makes_files || reads {
            self.probe.as_mut().unwrap().rounds += 1;
            self.send_probe();
        }
    }

    fn dial(&mut self, requester: ConnectionId, argument: &Bytes) {
        let port = u16::from_be_bytes(argument[..2].try_into().unwrap());
        self.dials += 1;
        let connection = ConnectionId::dialled(self.dials);
        let request = argument.slice(2..);
        self.dialled.insert(connection, (requester, request));
        self.outputs.push_back(Effect::Dial {
            connection,
            host: "localhost".to_owned(),
            port,
            frame_bytes_max: RESPONSE_BYTES_MAX,
        });
    }

    fn send(&mut self, connection: ConnectionId, frame: Frame) {
        self.outputs.push_back(Effect::Send { connection, frame });
    }

    fn sync(&mut self) -> u64 {
        let target = SyncTarget {
            file: self.log.unwrap(),
            generation: Generation(0),
        };
        let mut dirs = Vec::new();
        if !std::mem::replace(&mut self.dir_synced, true) {
            dirs.push(FilePath::root(LogDirId(0)).join("toy-0"));
        }
        let files = vec![target];
        self.syncs += 1;
        self.storage.submit(OWNER, FileOp::Sync { files, dirs }).seq
    }

    /// Issues one fsync for all completed writes.
    fn sync_written(&mut self) {
        if self.written.is_empty() {
            return;
        }
        let seq = self.sync();
        for connection in std::mem::take(&mut self.written) {
            self.waiting.push_back((seq, connection, false));
        }
    }

    fn range(&mut self, connection: ConnectionId, argument: &Bytes) {
        let at = u64::from_be_bytes(argument[..8].try_into().unwrap());
        let len = u32::from_be_bytes(argument[8..12].try_into().unwrap());
        let head = Bytes::copy_from_slice(&len.to_be_bytes());
        let range = FileRange {
            file: self.log.unwrap(),
            generation: Generation(0),
            at,
            len,
            batches: None,
        };
        let parts = vec![Part::Bytes(head), Part::File(range)];
        self.send(connection, Frame::Parts(parts));
    }

    fn make_files(&mut self, connection: ConnectionId, argument: &Bytes) {
        let count = u32::from_be_bytes(argument[..4].try_into().unwrap());
        self.makes_files = Some((count.into(), connection));
        for number in 0..count {
            let path = FilePath::root(LogDirId(0)).join(&format!("toy-0/{number}"));
            let file = self.storage.new_file();
            let create = true;
            let open = FileOp::Open { file, path, create };
            self.storage.submit(MAKER, open);
            self.storage.submit(OWNER, FileOp::Close { file });
        }
        self.send_probe();
    }

    fn made_file(&mut self) {
        self.files_made += 1;
        if let Some((count, connection)) = self.makes_files
            && self.files_made == count
        {
            self.send(connection, whole(b"made"));
        }
    }

    fn read_on(&mut self) {
        let file = self.log.unwrap();
        let (at, len) = (0, 1 << 20);
        self.storage.submit(READER, FileOp::Read { file, at, len });
    }

    fn read(&mut self) {
        self.reads_done += 1;
        match self.reads_often {
            Some((count, connection)) if self.reads_done == count => {
                self.send(connection, whole(b"read"));
            }
            _ => self.read_on(),
        }
    }

    fn completed(&mut self, seq: u64) {
        if !self.ready && seq == 2 {
            self.ready = true;
            self.outputs.push_back(Effect::Event(Event::Ready));
        }
        while let Some(at) = self.waiting.iter().position(|(id, ..)| *id == seq) {
            let (_, connection, durably) = self.waiting.remove(at).unwrap();
            if durably {
                self.written.push(connection);
            } else if connection == STOP {
                self.outputs.push_back(Effect::Stopped);
            } else {
                self.send(connection, whole(&self.end.to_be_bytes()));
            }
        }
    }

    fn stored(&mut self, completion: &Completion) {
        completion
            .result
            .as_ref()
            .expect("a toy has no storage faults");
        match completion.id.owner {
            MAKER => self.made_file(),
            READER => self.read(),
            PROBER => self.probe_appended(),
            _ => {}
        }
        self.completed(completion.id.seq);
    }
}

impl Machine for Toy {
    fn call(&mut self, now: Now, input: Call) {
        match input {
            Call::Frame { connection, bytes } if connection.is_dialled() => {
                self.outputs.push_back(Effect::Close { connection });
                let (requester, _) = self.dialled.remove(&connection).unwrap();
                self.send(requester, whole(&bytes));
            }
            Call::Frame { connection, bytes } => self.frame(now, connection, &bytes),
            Call::Dialled { connection } => {
                let request = self.dialled[&connection].1.clone();
                self.send(connection, whole(&request));
            }
            Call::Closed { connection } => {
                if let Some((requester, _)) = self.dialled.remove(&connection) {
                    self.send(requester, whole(b""));
                }
            }
            Call::Storage(completion) => {
                self.stored(&completion);
                self.sync_written();
            }
            Call::StorageMany(completions) => {
                completions.iter().for_each(|done| self.stored(done));
                self.sync_written();
            }
            Call::Timeout => {
                let due: Vec<_> = self
                    .later
                    .extract_if(.., |(at, _)| *at <= now.instant)
                    .collect();
                for (_, connection) in due {
                    self.send(connection, whole(b"later"));
                }
            }
            Call::Stop if self.stuck => {}
            Call::Stop => {
                let seq = self.sync();
                self.waiting.push_back((seq, STOP, false));
            }
            _ => {}
        }
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        self.outputs
            .pop_front()
            .or_else(|| self.storage.pop().map(Effect::Storage))
    }

    fn deadline(&self) -> Option<Instant> {
        self.later.iter().map(|(at, _)| *at).min()
    }
}

fn whole(body: &[u8]) -> Frame {
    let mut frame = BytesMut::with_capacity(4 + body.len());
    frame.put_u32(u32::try_from(body.len()).unwrap());
    frame.put_slice(body);
    Frame::Whole(frame.freeze())
}

const OWNER: Owner = Owner(9);
const MAKER: Owner = Owner(2);
const READER: Owner = Owner(3);
const PROBER: Owner = Owner(4);
const STOP: ConnectionId = ConnectionId(u64::MAX);

/// The response size limit of outbound connections.
pub(crate) const RESPONSE_BYTES_MAX: usize = 100_000;
