//! Moves a lagging replica away, so that tombstones and markers expire without it, and later moves it back.

use crate::workload::audit::{
    Auditor,
    moves::reassign_partition,
    script::{Step, only, require, succeeded},
    topics,
};

#[derive(Default)]
pub(super) struct Absence {
    /// The replicas to go back to, and the rounds until then.
    pending: Option<(Vec<i32>, i64)>,
}

impl Absence {
    pub(super) async fn advance(&mut self, auditor: &mut Auditor) -> Step {
        if let Some((_, rounds @ 1..)) = &mut self.pending {
            *rounds -= 1;
            return Ok(());
        }
        let broker = auditor.any_broker().await?;
        if let Some((replicas, _)) = &self.pending {
            // A rejection is final: the broker may have been decommissioned.
            reassign_partition(&broker, &auditor.name, 0, Some(replicas.clone())).await?;
            self.pending = None;
            return Ok(());
        }
        let found = topics::describe(&broker, &auditor.name).await?;
        require(!found.is_empty(), "the topic is unknown")?;
        let found = only(found)?;
        if found.replica_nodes.len() == 3
            && found.isr_nodes.len() == 2
            && auditor.stream.permille(750)
        {
            self.pending = Some((found.replica_nodes, auditor.draw(1, 3)));
            succeeded(reassign_partition(&broker, &auditor.name, 0, Some(found.isr_nodes)).await?)?;
        }
        Ok(())
    }
}
