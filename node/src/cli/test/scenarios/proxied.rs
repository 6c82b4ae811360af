//! Faults between the application and a system behind --proxy.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rand::RngExt;

use super::{
    super::proxy::{Effect, Proxy},
    Detail, REACTION_TIME, Result, Scenario,
};

/// Just above a common timeout of clients.
const DELAY: Duration = Duration::from_secs(5);
const HITS_MIN: usize = 4;
const HITS_MAX: usize = 12;

impl Scenario<'_, '_> {
    async fn await_exchange(
        &mut self,
        name: &str,
        proxy: &Proxy,
        timeout: Duration,
    ) -> Result<bool> {
        self.miss = format!(
            "no instance got a response from {name} within {} s",
            timeout.as_secs()
        );
        self.run.wait(timeout, |_| !proxy.hits().is_empty()).await
    }

    pub(super) async fn proxy_delay(&mut self, name: &str) -> Result<Detail> {
        let (proxy, delay) = (Arc::clone(&self.run.proxies[name]), DELAY + self.step.extra);
        proxy.inject(Effect::Hold, BTreeSet::new(), self.rng.random_range(0..2));
        let is_hit = self.await_exchange(name, &proxy, self.patience()).await?;
        if is_hit {
            self.start = self.run.now();
            self.run.sleep(delay).await?;
        }
        proxy.heal();
        Ok(is_hit.then(|| {
            format!(
                "delayed a response of {name} by {:.1} s",
                delay.as_secs_f64()
            )
        }))
    }

    /// Hits each usual step of the application once. An instance whose response is held is killed.
    pub(super) async fn at_each_exchange(&mut self, name: &str, effect: Effect) -> Result<Detail> {
        let (proxy, mut count) = (Arc::clone(&self.run.proxies[name]), 0);
        let mut shapes = proxy.usual_shapes(HITS_MAX);
        self.is_required = effect == Effect::Hold;
        while count < HITS_MIN || !shapes.is_empty() {
            let is_aimed = !shapes.is_empty();
            proxy.inject(
                effect,
                shapes.clone(),
                if is_aimed || count == 0 {
                    0
                } else {
                    self.rng.random_range(0..8)
                },
            );
            let timeout = if is_aimed {
                3 * REACTION_TIME + self.run.timing.period()
            } else {
                self.patience()
            };
            if self.await_exchange(name, &proxy, timeout).await? {
                self.run
                    .wait(REACTION_TIME / 2, |run| {
                        proxy.hits().len() == usize::from(run.args.instances)
                    })
                    .await?;
            } else if is_aimed {
                shapes.clear();
                continue;
            } else {
                break;
            }
            for (instance, shape) in proxy.hits() {
                shapes.remove(&shape);
                (self.victim, count) = (instance, count + 1);
                if effect == Effect::Hold {
                    self.kill(&[]);
                }
            }
            proxy.heal();
            if effect == Effect::Drop {
                self.await_commit_since(self.run.now(), Duration::ZERO)
                    .await?;
            }
            if !self.await_recovery().await? {
                break;
            }
        }
        proxy.heal();
        Ok((count > 0).then(|| match effect {
            Effect::Hold => format!("killed instances {count} times after {name} had handled a request, before its response"),
            Effect::Drop => format!("closed {count} connections after {name} had handled a request, before its response"),
        }))
    }
}
