//! A running digest of a broker's effects.

use std::{fmt, hash::Hasher as _};

use twox_hash::XxHash64;

use crate::{
    broker::Effect,
    remote::{StoreOp, StoreRequest},
    storage::{FileOp, FilePath, Frame, Part, StorageOp, WriteData},
};

/// Covers every effect except events and the schema registry's outcomes, so that a build with further log lines still
/// matches.
#[derive(Clone, Default)]
pub struct Digest(XxHash64);

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({:08x})", self.value())
    }
}

impl Digest {
    /// Returns the digest so far.
    #[must_use]
    pub fn value(&self) -> u32 {
        self.0.finish() as u32
    }

    /// Adds an effect.
    pub fn add_effect(&mut self, effect: &Effect) {
        match effect {
            Effect::Send { connection, frame } => {
                self.words(&[0, connection.0, frame.len() as u64]);
                match frame {
                    Frame::Whole(bytes) => self.0.write(bytes),
                    Frame::Parts(parts) => parts.iter().for_each(|part| match part {
                        Part::Bytes(bytes) | Part::Cached(bytes) => self.0.write(bytes),
                        Part::File(range) => self.words(&[
                            range.file.0,
                            range.generation.0.into(),
                            range.at,
                            range.len.into(),
                        ]),
                    }),
                }
            }
            Effect::Dial {
                connection,
                host,
                port,
                frame_bytes_max,
            } => {
                self.words(&[
                    1,
                    connection.0,
                    (*port).into(),
                    *frame_bytes_max as u64,
                    host.len() as u64,
                ]);
                self.0.write(host.as_bytes());
            }
            Effect::Close { connection } => self.words(&[2, connection.0]),
            Effect::PauseReading { connection } => self.words(&[3, connection.0]),
            Effect::ResumeReading { connection } => self.words(&[4, connection.0]),
            Effect::LimitConnections { all, per_address } => {
                self.words(&[5, *all as u64, *per_address as u64])
            }
            Effect::Storage(StorageOp { id, op }) => {
                self.words(&[6, id.owner.0.into(), id.seq]);
                self.add_file_op(op);
            }
            Effect::Stopped => self.words(&[7]),
            Effect::Store(request) => self.add_store_op(request),
            Effect::Event(_) | Effect::Schemas(..) => {}
        }
    }

    fn add_store_op(&mut self, request: &StoreRequest) {
        let (name, key) = request.op.describe();
        self.words(&[8, request.id, key.len() as u64]);
        self.0.write(name.as_bytes());
        self.0.write(key.as_bytes());
        match &request.op {
            StoreOp::Put { parts, .. } => parts.iter().for_each(|part| self.0.write(part)),
            StoreOp::Get { range, .. } => self.words(&[range.start, range.end]),
            StoreOp::List { after: other, .. } | StoreOp::Copy { to: other, .. } => {
                self.0.write(other.as_bytes())
            }
            StoreOp::Delete { .. } => {}
        }
    }

    fn add_file_op(&mut self, op: &FileOp) {
        match op {
            FileOp::List { dir } => self.path(0, dir),
            FileOp::CreateDir { dir } => self.path(1, dir),
            FileOp::Open { file, path, create } => {
                self.path(2, path);
                self.words(&[file.0, (*create).into()]);
            }
            FileOp::Write { file, at, data } => {
                self.words(&[
                    3,
                    file.0,
                    *at,
                    data.leaves_reserve.into(),
                    data.len() as u64,
                ]);
                self.0.write(data.head.as_slice());
                self.0.write(&data.body);
            }
            FileOp::WriteMany {
                file,
                at,
                parts,
                bypasses_cache,
            } => {
                self.words(&[11, file.0, *at, (*bypasses_cache).into()]);
                let slices = parts.iter().flat_map(WriteData::slices);
                slices.for_each(|bytes| self.0.write(bytes));
            }
            FileOp::Reserve { file, at, data } => self.words(&[12, file.0, *at, data.len() as u64]),
            FileOp::Read { file, at, len } => self.words(&[4, file.0, *at, (*len).into()]),
            FileOp::Truncate { file, len } => self.words(&[5, file.0, *len]),
            FileOp::Sync { files, dirs } => {
                self.words(&[6, files.len() as u64, dirs.len() as u64]);
                files
                    .iter()
                    .for_each(|target| self.words(&[target.file.0, target.generation.0.into()]));
                dirs.iter().for_each(|dir| self.path(6, dir));
            }
            FileOp::Rename { from, to } => {
                [from, to].into_iter().for_each(|path| self.path(7, path))
            }
            FileOp::Remove { path } => self.path(8, path),
            FileOp::RemoveDir { dir } => self.path(9, dir),
            FileOp::Close { file } => self.words(&[10, file.0]),
        }
    }

    fn path(&mut self, tag: u64, path: &FilePath) {
        self.words(&[tag, path.log_dir().0.into(), path.relative().len() as u64]);
        self.0.write(path.relative().as_bytes());
    }

    fn words(&mut self, words: &[u64]) {
        words
            .iter()
            .for_each(|word| self.0.write(&word.to_le_bytes()));
    }
}
