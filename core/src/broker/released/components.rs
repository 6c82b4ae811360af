//! The released methods of the broker's components whose types the broker has outgrown.

use std::collections::VecDeque;

use bytes::Bytes;

use super::Output;
use crate::{
    batch::Batch,
    effect::Effect,
    frontend::{Connections, RequestToken},
    ids::ConnectionId,
    log::{AppendError, LogContext},
    replication::{
        AckToken, Acks, AppendRejection, Context, Effects, Partition, Partitions, SequencedBatch,
        SlotId,
    },
    storage::Frame,
};

impl Connections {
    /// Queues a request frame for [`Connections::start_next`].
    pub fn on_frame(
        &mut self,
        connection: ConnectionId,
        frame: Bytes,
        outputs: &mut VecDeque<Output>,
    ) {
        into_outputs(outputs, |effects| {
            self.enqueue(connection, frame.into(), effects);
        });
    }

    /// Takes a connection's next request, if it may start now.
    pub fn start_next(&mut self, connection: ConnectionId) -> Option<(RequestToken, Bytes)> {
        let (token, frame) = self.dequeue(connection)?;
        Some((token, frame.bytes))
    }

    /// Completes a request (with `None` for acks=0), and sends the responses that are next in request order.
    ///
    /// Returns whether another request of the connection may start.
    pub fn answer(
        &mut self,
        token: RequestToken,
        response: Option<Frame>,
        outputs: &mut VecDeque<Output>,
    ) -> bool {
        into_outputs(outputs, |effects| self.complete(token, response, effects))
    }

    /// Removes a connection and drops its pending requests.
    pub fn on_closed(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Output>) {
        into_outputs(outputs, |effects| self.remove(connection, effects));
    }

    /// Removes a connection once its pending requests are complete. Their responses are dropped.
    pub fn abandon(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Output>) {
        into_outputs(outputs, |effects| self.drain(connection, effects));
    }

    /// Closes a connection after the responses that are already queued.
    pub fn close(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Output>) {
        into_outputs(outputs, |effects| self.disconnect(connection, effects));
    }
}

fn into_outputs<R>(
    outputs: &mut VecDeque<Output>,
    step: impl FnOnce(&mut VecDeque<Effect>) -> R,
) -> R {
    let mut effects = VecDeque::new();
    let result = step(&mut effects);
    let convert = |effect| Output::try_from(effect).expect("a connection's effects are outputs");
    outputs.extend(effects.into_iter().map(convert));
    result
}

impl Partition {
    /// Appends a checked batch and parks its acknowledgement. An idempotent producer's retry is not appended: it is acknowledged
    /// with the original's offset, once the original satisfies `acks`.
    ///
    /// # Errors
    /// The partition is not writable, or the log rejected the batch. A wrong sequence or epoch is [`AppendError::Malformed`].
    pub fn append(
        &mut self,
        log: &mut LogContext<'_>,
        batch: Batch,
        acks: Acks,
        token: AckToken,
        effects: &mut Effects,
    ) -> Result<(), AppendRejection> {
        self.check_writable(acks)?;
        let sequenced = self.log().producers().check(batch.header(), log.planted);
        let sequenced = sequenced.map_err(|_| AppendRejection::Log(AppendError::Malformed))?;
        let batch = SequencedBatch::new(batch, sequenced);
        self.append_sequenced(log, batch, acks, token, effects)
    }
}

impl Partitions {
    /// Appends a checked batch to a partition.
    ///
    /// # Errors
    /// The partition is not writable, or the log rejected the batch.
    pub fn append(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        batch: Batch,
        acks: Acks,
        token: AckToken,
    ) -> Result<(), AppendRejection> {
        self.with(context, slot, |partition, log, effects| {
            partition.append(log, batch, acks, token, effects)
        })
        .unwrap_or(Err(AppendRejection::NotLeader))
    }
}
