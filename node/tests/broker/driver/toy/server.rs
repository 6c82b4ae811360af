//! The toy behind a listener, and its client.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::mpsc,
    thread::JoinHandle,
    time::Duration,
};

use seedlog_core::event::Event;
use seedlog_server::{
    Clock,
    shard::{Exit, Limits, ShardResources, Stop, serve},
};
use tokio::sync::mpsc::UnboundedSender;

use super::{RANGE, Toy};

/// Runs the toy state machine on its own thread.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    stop: UnboundedSender<()>,
    thread: JoinHandle<Exit>,
}

impl Server {
    pub(crate) fn start(dir: &Path) -> Self {
        Self::start_with(dir, Limits::default())
    }

    pub(crate) fn start_with(dir: &Path, limits: Limits) -> Self {
        Self::launch(
            dir,
            limits,
            seedlog_test_support::broker::forces_io_threads(),
        )
    }

    /// For what only the event loop's own reads do.
    pub(crate) fn start_without_io_threads(dir: &Path) -> Self {
        Self::launch(dir, Limits::default(), false)
    }

    fn launch(dir: &Path, limits: Limits, has_io_threads: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (stop, stop_receiver) = tokio::sync::mpsc::unbounded_channel();
        let dirs: Vec<PathBuf> = vec![dir.to_owned()];
        let (ready, is_ready) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut resources = ShardResources::prepare(&dirs, vec![listener]).unwrap();
            if has_io_threads {
                resources = resources.with_eager_handoff();
            }
            let observer = Box::new(move |event: &Event| {
                if *event == Event::Ready {
                    ready.send(()).unwrap();
                }
            });
            let stop = Stop::Channel(stop_receiver);
            serve(
                resources,
                limits,
                Clock::start(),
                Box::new(Toy::start()),
                observer,
                stop,
            )
            .unwrap()
        });
        is_ready.recv_timeout(TIMEOUT).unwrap();
        Self {
            address,
            stop,
            thread,
        }
    }

    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.address)
    }

    pub(crate) fn request_stop(&self) {
        self.stop.send(()).unwrap();
    }

    pub(crate) fn ended(self) -> Exit {
        self.thread.join().unwrap()
    }

    pub(crate) fn stop(self) -> Exit {
        self.request_stop();
        self.ended()
    }
}

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) stream: TcpStream,
}

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self { stream }
    }

    pub(crate) fn send(&mut self, command: u8, argument: &[u8]) {
        self.stream.write_all(&frame(command, argument)).unwrap();
    }

    pub(crate) fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut body)?;
        Ok(body)
    }

    pub(crate) fn request(&mut self, command: u8, argument: &[u8]) -> Vec<u8> {
        self.send(command, argument);
        self.receive().unwrap()
    }

    pub(crate) fn range(&mut self, at: u64, len: u32) -> io::Result<Vec<u8>> {
        self.send(RANGE, &[&at.to_be_bytes()[..], &len.to_be_bytes()].concat());
        self.receive()
    }

    pub(crate) fn is_closed(&mut self) -> bool {
        match self.stream.read(&mut [0; 64]) {
            Ok(0) => true,
            Ok(_) => false,
            Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
        }
    }
}

pub(crate) fn frame(command: u8, argument: &[u8]) -> Vec<u8> {
    let length = u32::try_from(argument.len() + 1).unwrap();
    [&length.to_be_bytes()[..], &[command], argument].concat()
}

pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
