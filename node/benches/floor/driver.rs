//! Runs the node's event loop with a stub machine, to measure the driver without the core.

use std::{collections::VecDeque, net::TcpListener, path::Path};

use bytes::Bytes;
use seedlog_core::{
    broker::{Call, Effect},
    ids::ConnectionId,
    storage::{
        Completion, FileId, FileOp, FilePath, Frame, Head, LogDirId, Owner, StorageQueue, WriteData,
    },
    time::{Instant, Now},
};
use seedlog_server::{
    Clock, Machine,
    shard::{Limits, ShardResources, Stop, serve as serve_shard},
};

use crate::{
    batch::batch_bytes,
    floor::{check, response},
};

struct Append {
    storage: StorageQueue,
    outputs: VecDeque<Effect>,
    waiting: VecDeque<ConnectionId>,
    file: FileId,
    end: u64,
    batch_at: usize,
    response: Bytes,
}

impl Append {
    fn stored(&mut self, completion: Completion) {
        completion.result.unwrap();
        if let Some(connection) = self.waiting.pop_front() {
            let frame = Frame::Whole(self.response.clone());
            self.outputs.push_back(Effect::Send { connection, frame });
        }
    }
}

impl Machine for Append {
    fn call(&mut self, _now: Now, input: Call) {
        match input {
            Call::Frame { connection, bytes } => {
                // The frame comes without its length.
                let batch = bytes.slice(self.batch_at - 4..);
                let batch = batch.slice(..batch_bytes(&batch));
                check(&batch);
                let mut head = [0; HEAD_BYTES];
                head.copy_from_slice(&batch[..HEAD_BYTES]);
                head[..8].copy_from_slice(&self.end.to_be_bytes());
                let data = WriteData {
                    head: Head::new(&head).unwrap(),
                    body: batch.slice(HEAD_BYTES..),
                    leaves_reserve: true,
                };
                let (file, at) = (self.file, self.end);
                self.end += data.len() as u64;
                self.storage
                    .submit(Owner(1), FileOp::Write { file, at, data });
                self.waiting.push_back(connection);
            }
            Call::Storage(completion) => self.stored(completion),
            Call::StorageMany(completions) => {
                completions.into_iter().for_each(|done| self.stored(done));
            }
            _ => {}
        }
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        let output = self.outputs.pop_front();
        output.or_else(|| self.storage.pop().map(Effect::Storage))
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

pub(crate) fn serve(listener: TcpListener, dir: &Path, batch_at: usize) {
    let mut storage = StorageQueue::default();
    let file = storage.new_file();
    let path = FilePath::root(LogDirId(0)).join("driver.log");
    let create = true;
    storage.submit(Owner(0), FileOp::Open { file, path, create });
    let machine = Append {
        storage,
        outputs: VecDeque::new(),
        waiting: VecDeque::new(),
        file,
        end: 0,
        batch_at,
        response: Bytes::copy_from_slice(&response()),
    };
    let resources = ShardResources::prepare(&[dir.to_owned()], vec![listener]).unwrap();
    let observer = Box::new(|_: &_| {});
    let clock = Clock::start();
    serve_shard(
        resources,
        Limits::default(),
        clock,
        Box::new(machine),
        observer,
        Stop::Signals,
    )
    .unwrap();
}

/// The header of a record batch.
const HEAD_BYTES: usize = 61;
