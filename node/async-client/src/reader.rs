//! Reads a topic up to given offsets, outside any group.

use std::{collections::BTreeMap, sync::Arc};

use seedlog_wire::{
    client::{Consumer, ConsumerEvent, OffsetReset, StartAt},
    ids::{Offset, TopicName, TopicPartition},
};

use crate::{
    Error, Message, Result,
    record::{Offsets, list_offsets},
    runtime::Runtime,
    session::{Session, State},
    settings::Settings,
};

pub(crate) async fn read(
    runtime: &Arc<dyn Runtime>,
    mut settings: Settings,
    topic: &str,
    ends: BTreeMap<i32, Offset>,
) -> Result<Vec<Message>> {
    settings.consumer.offset_reset = OffsetReset::Earliest;
    let timeouts = settings.api_timeouts();
    let mut state = Reading {
        machine: Consumer::new(settings.client, settings.consumer)
            .with_isolation_level(settings.isolation),
        ends: Offsets::new(),
        messages: Vec::new(),
        error: None,
    };
    for (partition, end) in ends {
        let partition = TopicPartition {
            topic: TopicName::new(topic),
            partition,
        };
        state.machine.assign(partition.clone(), StartAt::Beginning);
        state.ends.insert(partition, end);
    }
    let session = Session::start(runtime, state, timeouts);
    let mut messages: Vec<Message> = Vec::new();
    // The timeout bounds each wait for records, not the whole read.
    loop {
        let more = session
            .wait_at_most(
                "Client::read_to_end",
                settings.api_timeout_ms,
                |state, _| state.take(),
            )
            .await?;
        if more.is_empty() {
            messages.sort_by_key(|message| message.partition);
            return Ok(messages);
        }
        messages.extend(more);
    }
}

struct Reading {
    machine: Consumer,
    /// The partitions that are still being read.
    ends: Offsets,
    messages: Vec<Message>,
    error: Option<Error>,
}

impl Reading {
    /// Returns no messages only at the end.
    fn take(&mut self) -> Option<Result<Vec<Message>>> {
        self.ends.retain(|partition, end| {
            let is_done = self.machine.position(partition) >= Some(*end);
            if is_done {
                self.machine.unassign(partition);
            }
            !is_done
        });
        let is_ready = self.ends.is_empty() || !self.messages.is_empty();
        self.error
            .take()
            .map(Err)
            .or_else(|| is_ready.then(|| Ok(std::mem::take(&mut self.messages))))
    }
}

impl State for Reading {
    type Machine = Consumer;

    fn machine(&mut self) -> &mut Consumer {
        &mut self.machine
    }

    fn on_event(&mut self, event: ConsumerEvent, _: &dyn Runtime) {
        match event {
            ConsumerEvent::Batch(batch) => {
                let end = self.ends.get(&batch.partition).copied();
                self.messages.extend(
                    Message::of_batch(batch, None).filter(|message| Some(message.offset) < end),
                );
            }
            ConsumerEvent::Stopped {
                partition, fault, ..
            } => self.error = Some(Error::Unreadable(partition, fault)),
            _ => {}
        }
    }

    fn status(&self) -> String {
        format!("reading up to {}", list_offsets(&self.ends))
    }
}
