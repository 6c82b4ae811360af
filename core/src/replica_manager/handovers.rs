//! Passes planned leader changes on to the partitions.

use super::{Env, ReplicaManager};
use crate::protocol::private::HandoverRequests;

impl ReplicaManager {
    pub(crate) fn hand_over(&mut self, env: &mut Env<'_>, requests: HandoverRequests) {
        for (key, epoch) in requests.0 {
            let topic = self.partitions.topic_name(key.topic_id);
            if let Some(slot) =
                topic.and_then(|it| self.partitions.slot(it.as_str(), key.partition))
            {
                self.partitions
                    .with(&mut env.io, slot, |partition, log, effects| {
                        partition.hand_over(log, epoch, effects);
                    });
            }
        }
    }

    pub(crate) fn begin_catch_up(&mut self, env: &mut Env<'_>) {
        self.partitions.begin_catch_up(&mut env.io);
    }
}
