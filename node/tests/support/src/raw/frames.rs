//! Frame-level access, for tests that send malformed input or expect no response.

use std::{io, net::Shutdown, time::Duration};

use super::Connection;

/// The broker's reaction to a request.
#[derive(Debug)]
pub enum Reply {
    /// A frame, without its size prefix.
    Frame(Vec<u8>),
    /// The broker closed the connection.
    Closed,
    /// Nothing arrived before the timeout.
    Silence,
}

impl Connection {
    /// Sends bytes unchanged.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer().write_all(bytes)
    }

    /// Half-closes the connection.
    pub fn finish_sending(&self) {
        let _closed = self.stream.shutdown(Shutdown::Write);
    }

    /// Waits up to `timeout` for the next frame to begin, then reads it.
    pub fn reply(&mut self, timeout: Duration) -> Reply {
        // Sockets reject a timeout of zero.
        match self.wait(timeout.max(Duration::from_micros(1))) {
            Ok(false) => Reply::Silence,
            Err(_) => Reply::Closed,
            Ok(true) => match self.read_frame() {
                Ok(frame) => Reply::Frame(frame),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => Reply::Silence,
                Err(_) => Reply::Closed,
            },
        }
    }

    pub fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let mut size = [0; 4];
        self.reader().read_exact(&mut size)?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.reader().read_exact(&mut frame)?;
        Ok(frame)
    }
}

impl io::Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reader().read(buffer)
    }
}

impl io::Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer().flush()
    }
}

/// Adds the size prefix to a frame.
pub fn framed(frame: &[u8]) -> Vec<u8> {
    let size = u32::try_from(frame.len()).expect("a frame below 4 GiB");
    [&size.to_be_bytes(), frame].concat()
}
