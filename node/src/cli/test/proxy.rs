//! The TCP proxy of `--proxy`. It knows no protocol: an *exchange* is the application's bytes, and the first that the server returns.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time,
};

use super::history::Id;

const BUFFER_BYTES: usize = 16 << 10;
const SHAPES_MAX: usize = 4096;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A fingerprint that is equal for the same step of a handler, whatever its record.
pub(super) type Shape = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Withholds the response until the fault ends.
    Hold,
    /// Closes the connection instead of sending the response.
    Drop,
}

#[derive(Debug)]
pub(super) struct Proxy {
    target: String,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    exchanges: u64,
    shapes: BTreeMap<Shape, u64>,
    fault: Option<Fault>,
}

/// Hits one exchange of each instance.
#[derive(Debug)]
struct Fault {
    effect: Effect,
    /// Each is hit once. If there are none, any exchange matches.
    shapes: BTreeSet<Shape>,
    /// The matches to let pass first.
    skip: u32,
    hits: BTreeMap<u16, Shape>,
}

impl Proxy {
    pub(super) fn new(target: &str) -> Arc<Self> {
        Arc::new(Self {
            target: target.to_owned(),
            state: Mutex::default(),
        })
    }

    /// Each instance has its own address, which identifies its connections.
    pub(super) async fn listen(
        self: Arc<Self>,
        instance: u16,
        tasks: &mut JoinSet<()>,
    ) -> io::Result<SocketAddr> {
        let socket = TcpListener::bind("127.0.0.1:0").await?;
        let address = socket.local_addr()?;
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                while connections.try_join_next().is_some() {}
                match socket.accept().await {
                    Ok((client, _)) => {
                        drop(connections.spawn(Arc::clone(&self).forward(instance, client)))
                    }
                    Err(_) => time::sleep(POLL_INTERVAL).await,
                }
            }
        });
        Ok(address)
    }

    async fn forward(self: Arc<Self>, instance: u16, mut client: TcpStream) -> io::Result<()> {
        let mut server = TcpStream::connect(&self.target).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
            (client.split(), server.split());
        let (requests, mut pending) = tokio::sync::mpsc::channel(1);
        let upstream = async {
            let mut buffer = vec![0; BUFFER_BYTES];
            while let size @ 1.. = from_client.read(&mut buffer).await? {
                let _continues_a_request = requests.try_send(fingerprint(&buffer[..size]));
                to_server.write_all(&buffer[..size]).await?;
            }
            to_server.shutdown().await
        };
        let downstream = async {
            let (mut buffer, mut previous) = (vec![0; BUFFER_BYTES], None);
            while let size @ 1.. = from_server.read(&mut buffer).await? {
                if let Ok(request) = pending.try_recv() {
                    // The previous exchange tells one COMMIT from another, and an id tells a poll with results from an idle one.
                    let exchange = (request, Id::all_in(&buffer[..size]).next().is_some());
                    self.apply_fault(instance, hash((previous.replace(exchange), exchange)))
                        .await?;
                }
                to_client.write_all(&buffer[..size]).await?;
            }
            to_client.shutdown().await
        };
        tokio::try_join!(upstream, downstream).map(drop)
    }

    async fn apply_fault(&self, instance: u16, shape: Shape) -> io::Result<()> {
        let effect = self.lock().on_exchange(instance, shape);
        if effect == Some(Effect::Drop) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        while effect.is_some() && self.hits().contains_key(&instance) {
            time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn exchanges(&self) -> u64 {
        self.lock().exchanges
    }

    /// Returns the most frequent shapes, without rare ones such as those of a login.
    pub(super) fn usual_shapes(&self, count_max: usize) -> BTreeSet<Shape> {
        let mut shapes = Vec::from_iter(self.lock().shapes.clone());
        shapes.sort_by_key(|(_, count)| Reverse(*count));
        let least = shapes.first().map_or(0, |(_, count)| count / 100).max(5);
        let usual = shapes.iter().filter(|(_, count)| *count >= least);
        usual.take(count_max).map(|(shape, _)| *shape).collect()
    }

    pub(super) fn inject(&self, effect: Effect, shapes: BTreeSet<Shape>, skip: u32) {
        self.lock().fault = Some(Fault {
            effect,
            shapes,
            skip,
            hits: BTreeMap::new(),
        });
    }

    pub(super) fn hits(&self) -> BTreeMap<u16, Shape> {
        self.lock()
            .fault
            .as_ref()
            .map(|it| it.hits.clone())
            .unwrap_or_default()
    }

    pub(super) fn heal(&self) {
        self.lock().fault = None;
    }
}

impl State {
    fn on_exchange(&mut self, instance: u16, shape: Shape) -> Option<Effect> {
        self.exchanges += 1;
        if self.shapes.len() < SHAPES_MAX || self.shapes.contains_key(&shape) {
            *self.shapes.entry(shape).or_default() += 1;
        }
        let fault = self.fault.as_mut().filter(|it| {
            !it.hits.contains_key(&instance) && (it.shapes.is_empty() || it.shapes.contains(&shape))
        })?;
        if fault.skip > 0 {
            fault.skip -= 1;
            return None;
        }
        fault.shapes.remove(&shape);
        fault.hits.insert(instance, shape);
        Some(fault.effect)
    }
}

fn hash(value: impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Covers the first words of a request, without those that may be ids. A short number may name a prepared statement.
fn fingerprint(request: &[u8]) -> u64 {
    const TLS_DATA: &[u8] = &[0x17, 3];
    if request.starts_with(TLS_DATA) {
        return request.len() as u64;
    }
    let words = request[..request.len().min(64)].split(|it| !it.is_ascii_alphanumeric());
    let is_constant = |word: &&[u8]| match word {
        [] => false,
        [only] => only.is_ascii_digit(),
        _ => word.iter().all(u8::is_ascii_alphabetic) && !word.iter().all(u8::is_ascii_hexdigit),
    };
    hash(Vec::from_iter(words.filter(is_constant).take(5)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_depends_on_the_step_and_not_on_the_record() {
        let [first, second, other] = [
            "reserve/0000012/ab3f-dead",
            "reserve/0000977/face-0c1d",
            "confirm/0000012/ab3f-dead",
        ]
        .map(|it| fingerprint(format!("POST /{it} HTTP/1.1").as_bytes()));
        assert!(first == second && first != other);
    }

    #[tokio::test]
    async fn a_fault_hits_after_the_server_has_the_request() {
        let (socket, mut tasks) = (
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            JoinSet::new(),
        );
        let proxy = Proxy::new(&socket.local_addr().unwrap().to_string());
        let address = Arc::clone(&proxy).listen(1, &mut tasks).await.unwrap();
        let mut client = TcpStream::connect(address).await.unwrap();
        let (mut server, _) = socket.accept().await.unwrap();
        for (effect, response) in [(Effect::Hold, Some(2)), (Effect::Drop, None)] {
            proxy.inject(effect, BTreeSet::new(), 0);
            client.write_u8(1).await.unwrap();
            assert_eq!(server.read_u8().await.unwrap(), 1);
            server.write_u8(2).await.unwrap();
            while proxy.hits().is_empty() {
                time::sleep(POLL_INTERVAL).await;
            }
            assert_eq!(client.try_read(&mut [0]).unwrap_or(0), 0);
            proxy.heal();
            assert_eq!(client.read_u8().await.ok(), response);
        }
    }
}
