//! Runs the computations of a listener's handshakes off the event loop, in an order that makes progress under overload.
//!
//! A handshake that has had its signature goes first. New ones follow, the newest first: the oldest peer is about to give up, and
//! its signature would be wasted.

use std::io;

use tokio::{
    net::TcpStream,
    sync::{Notify, Semaphore, SemaphorePermit},
    task::spawn_blocking,
};

/// Per listener, so that a storm of clients delays no handshake between nodes.
const THREADS: usize = 2;

/// What a handshake is doing, for the limit on its peer's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It waits for a thread, or runs on one.
    Computing,
    /// The peer's message is incomplete.
    Reading,
    /// The peer has sent a whole message, and gets the reply.
    Replying,
}

#[derive(Debug)]
pub struct Threads {
    running: Semaphore,
    /// Keeps new handshakes out of the queue of `running`.
    admitted: Semaphore,
    released: Notify,
}

struct Admission<'a>(Option<SemaphorePermit<'a>>, &'a Notify);

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        self.0 = None;
        self.1.notify_last();
    }
}

impl Default for Threads {
    fn default() -> Self {
        Self::new()
    }
}

impl Threads {
    pub(super) const fn new() -> Self {
        Self {
            running: Semaphore::const_new(THREADS),
            admitted: Semaphore::const_new(THREADS),
            released: Notify::const_new(),
        }
    }

    /// `new` is the socket of a handshake that has had no reply yet. Nothing is computed for it once its peer has left.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        new: Option<&TcpStream>,
        compute: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let _admission = match new {
            Some(socket) => tokio::select! {
                biased;
                error = closed(socket) => return Err(error),
                admission = self.admit() => Some(admission),
            },
            None => None,
        };
        let _permit = self.running.acquire().await;
        Ok(spawn_blocking(compute).await?)
    }

    async fn admit(&self) -> Admission<'_> {
        loop {
            if let Ok(permit) = self.admitted.try_acquire() {
                return Admission(Some(permit), &self.released);
            }
            self.released.notified().await;
        }
    }
}

async fn closed(socket: &TcpStream) -> io::Error {
    match socket.peek(&mut [0]).await {
        Ok(0) => io::ErrorKind::UnexpectedEof.into(),
        Ok(_) => std::future::pending().await,
        Err(error) => error,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[tokio::test]
    async fn begun_handshake_goes_first_and_a_peer_that_left_costs_nothing() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (threads, order) = (Arc::new(Threads::new()), Arc::new(Mutex::new(Vec::new())));
        let mut busy = threads.running.acquire_many(2).await.unwrap();
        let (mut peers, mut runs) = (Vec::new(), tokio::task::JoinSet::new());
        for at in 0..=20 {
            peers.push(
                TcpStream::connect(listener.local_addr().unwrap())
                    .await
                    .unwrap(),
            );
            let socket = listener.accept().await.unwrap().0;
            let (threads, order) = (Arc::clone(&threads), Arc::clone(&order));
            runs.spawn(async move {
                let compute = move || order.lock().unwrap().push(at);
                threads.run((at < 20).then_some(&socket), compute).await
            });
            tokio::task::yield_now().await;
        }
        peers.remove(10);
        assert!(runs.join_next().await.unwrap().unwrap().is_err());
        // One thread, so that the order of the results is that of the queue.
        drop(busy.split(1));
        runs.join_all().await;
        let order = order.lock().unwrap();
        assert_eq!(order[..4], [0, 1, 20, 19]);
        assert!(order.len() == 20 && !order.contains(&10));
    }
}
