//! Requests encoded by the core's codec, for tests whose subject is not the wire format.

use std::io;

use seedlog_core::protocol::{ClientRequest, decode_response, encode_request};

use super::Connection;

impl Connection {
    /// Sends a request and waits for its response.
    pub fn call<R: ClientRequest>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        self.correlation += 1;
        let frame = encode_request(version, self.correlation, "raw", request);
        self.send_bytes(&frame.expect("the request fits its version"))?;
        let frame = self.read_frame()?.into();
        let (_, response) = decode_response::<R>(version, &frame).expect("a valid response");
        Ok(response)
    }
}
