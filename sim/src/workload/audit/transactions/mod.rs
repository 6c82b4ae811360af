//! Independent transactional clients: the read-process-write loop, and the final read.

mod final_read;
mod processor;
mod reading;
mod requests;

pub(crate) use self::{final_read::final_read, processor::processor};
use super::brokers::{self, Brokers};
use crate::{application::Observation, transaction::TransactionObservation};

impl Brokers {
    fn observe(&self, observation: TransactionObservation) {
        self.io.observe(Observation::Transaction(observation));
    }
}
