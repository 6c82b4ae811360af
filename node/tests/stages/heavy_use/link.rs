//! A client's socket, which may be read at a trickle, or not at all.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

/// 200 such readers take 40 MB/s and 1,200 wake-ups a second, which leaves the CPU to the others.
const TRICKLE_BYTES_PER_SECOND: f64 = 200_000.0;
const TRICKLE_STEP_BYTES: usize = 32 << 10;

/// A fast reader that gets nothing for this long has failed, whatever its time alone.
const PATIENCE: Duration = Duration::from_secs(3);

/// More than a response without records.
const RECORDS_BYTES_MIN: usize = 4 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    Fast,
    /// Reads at a trickle.
    Slow,
    /// Reads responses until one has records, because the first ones of a tiered topic are empty. Then it fails with `WouldBlock`.
    Paused,
}

#[derive(Debug)]
pub(crate) struct Link {
    stream: TcpStream,
    pace: Pace,
}

impl Link {
    pub(crate) fn open(address: SocketAddr, pace: Pace) -> Self {
        let stream = TcpStream::connect(address).expect("the node accepts");
        stream.set_nodelay(true).expect("it is a TCP socket");
        let timeout = (pace == Pace::Fast).then_some(PATIENCE);
        stream.set_read_timeout(timeout).expect("it is not zero");
        Self { stream, pace }
    }

    /// Returns a second handle, which keeps the connection open and can shut it down.
    pub(crate) fn handle(&self) -> TcpStream {
        self.stream.try_clone().expect("a socket can be cloned")
    }
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.pace {
            Pace::Fast => self.stream.read(buffer),
            Pace::Slow => {
                let step = buffer.len().min(TRICKLE_STEP_BYTES);
                let bytes = self.stream.read(&mut buffer[..step])?;
                let seconds = bytes as f64 / TRICKLE_BYTES_PER_SECOND;
                thread::sleep(Duration::from_secs_f64(seconds));
                Ok(bytes)
            }
            Pace::Paused => {
                let waiting = self.stream.peek(&mut [0; RECORDS_BYTES_MIN])?;
                if waiting == RECORDS_BYTES_MIN {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                let step = buffer.len().min(waiting);
                self.stream.read(&mut buffer[..step])
            }
        }
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
