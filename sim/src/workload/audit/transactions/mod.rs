//! Independent transactional clients: the read-process-write loop, and the final read.

mod brokers;
mod final_read;
mod processor;
mod reading;
mod requests;

pub(crate) use self::{final_read::final_read, processor::processor};
