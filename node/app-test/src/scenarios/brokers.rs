//! Faults on the brokers.

use std::time::Duration;

use super::{super::brokers, Action, Detail, Fault, REACTION_TIME, Result, Scenario, trap::Trap};

impl Scenario<'_, '_> {
    pub(super) async fn outage(&mut self) -> Result<Detail> {
        for broker in 1..=self.run.args.brokers {
            self.inject(Fault::new(Action::Kill).broker(broker.into()));
        }
        let duration = REACTION_TIME + self.choices.extra;
        self.run.sleep(duration).await?;
        Ok(Some(format!(
            "killed all brokers for {:.1} s",
            duration.as_secs_f64()
        )))
    }

    /// Returns whether the application works on with its leaders on all brokers.
    pub(super) async fn spread_leaders(&mut self) -> Result<bool> {
        let election = brokers::elect_preferred_leaders(brokers::bootstrap(&self.run.cluster));
        let result = self.run.during(election).await?;
        result.map_err(|error| format!("cannot elect the preferred leaders: {error}"))?;
        // The clients find the new leaders.
        self.run.sleep(REACTION_TIME).await?;
        self.await_recovery().await
    }

    /// Gives each instance input on every broker. KafkaJS keeps sending heartbeats as long as one broker has none for it.
    pub(super) async fn spread_input(&mut self) -> Result<bool> {
        for topic in self.run.args.workload.input_topics() {
            let bootstrap = brokers::bootstrap(&self.run.cluster);
            let result = brokers::prefer_leaders_in_turn(bootstrap, &self.run.admin, &topic).await;
            result.map_err(|error| format!("cannot spread the leaders of {topic:?}: {error}"))?;
        }
        self.spread_leaders().await
    }

    pub(super) async fn fail_over(&mut self, trap: &Trap) -> Result<String> {
        let broker = trap
            .broker(self.run, self.victim)
            .expect("the fault has hit");
        // Time to acknowledge the write, and for the application to commit its input.
        self.run
            .sleep(REACTION_TIME / 4 + self.choices.extra)
            .await?;
        self.inject(Fault::new(Action::Kill).broker(broker));
        self.run.sleep(REACTION_TIME).await?;
        Ok(format!(
            "held replication from broker {broker} at a Produce of instance {}, then killed the broker",
            self.victim
        ))
    }

    pub(super) async fn on_broker(
        &mut self,
        action: Action,
        verb: &str,
        minimum: Duration,
    ) -> Result<Detail> {
        let (broker, duration) = (self.choices.broker, minimum + self.choices.extra);
        self.inject(Fault::new(action).broker(broker));
        self.run.sleep(duration).await?;
        Ok(Some(format!(
            "{verb} broker {broker} for {:.1} s",
            duration.as_secs_f64()
        )))
    }
}
