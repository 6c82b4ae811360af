//! Faults on the brokers.

use std::time::Duration;

use super::{Action, Detail, Fault, REACTION_TIME, Result, Scenario};

impl Scenario<'_, '_> {
    pub(super) async fn outage(&mut self) -> Result<Detail> {
        for broker in 1..=self.run.args.brokers {
            self.inject(Fault::new(Action::Kill).broker(broker.into()));
        }
        let duration = REACTION_TIME + self.step.extra;
        self.run.sleep(duration).await?;
        Ok(Some(format!(
            "killed all brokers for {:.1} s",
            duration.as_secs_f64()
        )))
    }

    pub(super) async fn unreplicated_write(&mut self) -> Result<Detail> {
        let Some(hold) = self.trigger(Action::HoldReplication, "Produce").await? else {
            return Ok(None);
        };
        let broker = self
            .run
            .cluster
            .registry()
            .status(hold)
            .and_then(|status| status.broker)
            .expect("the fault has hit");
        // Time to acknowledge the write, and for the application to commit its input.
        self.run.sleep(REACTION_TIME / 4 + self.step.extra).await?;
        self.inject(Fault::new(Action::Kill).broker(broker));
        self.run.sleep(REACTION_TIME).await?;
        Ok(Some(format!(
            "held replication from broker {broker} at a Produce of instance {}, then killed the broker",
            self.victim
        )))
    }

    pub(super) async fn on_broker(
        &mut self,
        action: Action,
        verb: &str,
        minimum: Duration,
    ) -> Result<Detail> {
        let (broker, duration) = (self.step.broker, minimum + self.step.extra);
        self.inject(Fault::new(action).broker(broker));
        self.run.sleep(duration).await?;
        Ok(Some(format!(
            "{verb} broker {broker} for {:.1} s",
            duration.as_secs_f64()
        )))
    }
}
