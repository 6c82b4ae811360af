//! Forwards one connection, and applies the proxy's fault to it.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    time,
};

use super::{Effect, Id, Proxy, Request, Shape, label::Labeller};

const BUFFER_BYTES: usize = 16 << 10;
/// A request has ended when its next bytes take longer.
const REQUEST_PAUSE: Duration = Duration::from_millis(20);
const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

struct Connection {
    proxy: Arc<Proxy>,
    instance: u16,
    exchange: Mutex<Exchange>,
}

#[derive(Default)]
struct Exchange {
    /// The request that awaits its response.
    request: Option<Request>,
    has_ids: bool,
    previous: Option<Shape>,
    labeller: Labeller,
    /// Of the latest request, and of the one before.
    label: Option<String>,
    previous_label: Option<String>,
}

/// Why the forwarding ended early.
enum Stop {
    Refused(Effect),
    Closed,
}

impl From<io::Error> for Stop {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

pub(super) async fn forward(
    proxy: Arc<Proxy>,
    instance: u16,
    mut client: TcpStream,
) -> io::Result<()> {
    let mut server = TcpStream::connect(&proxy.target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let connection = Connection {
        proxy,
        instance,
        exchange: Mutex::default(),
    };
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let result = tokio::try_join!(
        connection.forward_requests(from_client, to_server),
        connection.forward_responses(from_server, to_client)
    );
    let Err(Stop::Refused(effect)) = result else {
        return Ok(());
    };
    drop(server);
    // Closing with unread bytes would reset the connection before the client has read the error.
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(Ok(size @ 1..)) = time::timeout(REQUEST_PAUSE, client.read(&mut buffer)).await {
        connection.proxy.on_refused(&buffer[..size]);
    }
    if effect == Effect::Reject {
        client.write_all(UNAVAILABLE).await?;
    }
    Ok(())
}

impl Connection {
    fn exchange(&self) -> MutexGuard<'_, Exchange> {
        self.exchange.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn forward_requests(
        &self,
        mut client: ReadHalf<'_>,
        mut server: WriteHalf<'_>,
    ) -> Result<(), Stop> {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let size @ 1.. = client.read(&mut buffer).await? {
            let bytes = &buffer[..size];
            let request = self.exchange().on_request_bytes(bytes);
            match request.and_then(|it| self.proxy.hit(self.instance, it, None)) {
                Some((Effect::HoldRequest, fault)) => self.proxy.hold(fault).await?,
                Some((effect, _)) => {
                    self.proxy.on_refused(bytes);
                    return Err(Stop::Refused(effect));
                }
                None => {}
            }
            server.write_all(bytes).await?;
        }
        Ok(server.shutdown().await?)
    }

    async fn forward_responses(
        &self,
        mut server: ReadHalf<'_>,
        mut client: WriteHalf<'_>,
    ) -> Result<(), Stop> {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let size @ 1.. = server.read(&mut buffer).await? {
            let bytes = &buffer[..size];
            let responded = self.exchange().on_response_bytes(bytes);
            if let Some((shape, has_ids)) = responded {
                let label = self.exchange().full_label();
                self.proxy.lock().steps.add(shape, has_ids, label);
                match self
                    .proxy
                    .hit(self.instance, shape.request, Some(shape.has_result))
                {
                    Some((Effect::HoldResponse, fault)) => self.proxy.hold(fault).await?,
                    Some(_) => return Err(Stop::Closed),
                    None => {}
                }
            }
            client.write_all(bytes).await?;
        }
        Ok(client.shutdown().await?)
    }
}

impl Exchange {
    /// Returns the request that these bytes begin, unless they continue one.
    fn on_request_bytes(&mut self, bytes: &[u8]) -> Option<Request> {
        self.has_ids |= Id::all_in(bytes).next().is_some();
        if self.request.is_some() {
            return None;
        }
        self.previous_label = std::mem::replace(&mut self.label, self.labeller.label(bytes));
        self.request = Some(Request::new(bytes, self.previous));
        self.request
    }

    /// A request without a table or a path, such as a COMMIT, is told from its like by the one before it.
    fn full_label(&self) -> Option<String> {
        let label = self.label.as_ref()?;
        Some(match &self.previous_label {
            Some(previous) if !label.contains(' ') => format!("{label} after {previous}"),
            _ => label.clone(),
        })
    }

    /// Returns the exchange that these bytes complete, and whether its request had ids.
    fn on_response_bytes(&mut self, bytes: &[u8]) -> Option<(Shape, bool)> {
        let shape = Shape {
            request: self.request.take()?,
            has_result: Id::all_in(bytes).next().is_some(),
        };
        self.previous = Some(shape);
        Some((shape, std::mem::take(&mut self.has_ids)))
    }
}
