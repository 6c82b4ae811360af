//! Proxies between nodes that inject one-way network partitions.
//!
//! A proxy identifies the sending node by the client id in a connection's first frame. A blocked direction delivers nothing until
//! it heals, and then all delayed bytes, like TCP after packet loss.

use std::{
    collections::BTreeSet,
    io::{self, Read as _, Write as _},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
};

/// From one node to another.
type Direction = (usize, usize);

#[derive(Debug, Default)]
struct State {
    block: Mutex<BTreeSet<Direction>>,
    changed: Condvar,
}

/// All links between the nodes; they end with the process.
#[derive(Debug, Clone, Default)]
pub struct Links {
    state: Arc<State>,
}

impl State {
    fn blocked(&self) -> MutexGuard<'_, BTreeSet<Direction>> {
        self.block.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a direction is not blocked.
    fn pass(&self, direction: Direction) {
        let mut blocked = self.blocked();
        while blocked.contains(&direction) {
            blocked = self
                .changed
                .wait(blocked)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl Links {
    /// Starts a proxy for a node's listener, at the address that the other nodes use.
    pub fn add_proxy(&self, (node, listener): (usize, SocketAddr), at: SocketAddr) {
        let proxy = TcpListener::bind(at).expect("a free port");
        let state = Arc::clone(&self.state);
        thread::spawn(move || {
            for incoming in proxy.incoming().flatten() {
                let state = Arc::clone(&state);
                thread::spawn(move || {
                    let _ended = join(incoming, node, listener, &state);
                });
            }
        });
    }

    /// Blocks traffic from one node to another.
    pub fn block(&self, direction: Direction) {
        self.state.blocked().insert(direction);
    }

    /// Unblocks all links.
    pub fn heal(&self) {
        self.state.blocked().clear();
        self.state.changed.notify_all();
    }
}

/// Relays traffic between two nodes.
fn join(
    mut caller: TcpStream,
    node: usize,
    listener: SocketAddr,
    state: &Arc<State>,
) -> io::Result<()> {
    caller.set_nodelay(true)?;
    let mut head = [0; HEAD];
    caller.read_exact(&mut head)?;
    let named = usize::from(u16::from_be_bytes([head[HEAD - 2], head[HEAD - 1]]));
    let mut name = vec![0; named];
    caller.read_exact(&mut name)?;
    let name = String::from_utf8_lossy(&name).into_owned();
    let number = name.strip_prefix("broker-").map(str::parse);
    let Some(Ok(from)) = number else {
        panic!("{name} is no node, but came through the links of node {node}");
    };
    state.pass((from, node));
    let mut callee = TcpStream::connect(listener)?;
    callee.set_nodelay(true)?;
    callee.write_all(&[&head, name.as_bytes()].concat())?;
    let (responses, to_caller) = (callee.try_clone()?, caller.try_clone()?);
    let shared = Arc::clone(state);
    thread::spawn(move || carry(responses, to_caller, (node, from), &shared));
    carry(caller, callee, (from, node), state);
    Ok(())
}

fn carry(mut source: TcpStream, mut sink: TcpStream, direction: Direction, state: &State) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(size) = source.read(&mut buffer) {
        // A blocked link also delays the close.
        state.pass(direction);
        if size == 0 || sink.write_all(&buffer[..size]).is_err() {
            break;
        }
    }
    let _closed = sink.shutdown(Shutdown::Both);
    let _closed = source.shutdown(Shutdown::Both);
}

/// Size, API, version, correlation id and the length of the client id.
const HEAD: usize = 4 + 2 + 2 + 4 + 2;
