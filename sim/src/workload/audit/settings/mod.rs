//! An operator who sets, changes and deletes a setting at each of its levels, in a random order.
//!
//! Another audit or a late request may change the same setting. So an unexpected value only ends the attempt, and fails the run
//! if the healed cluster shows it too.

mod catalogue;
mod effects;

use std::collections::BTreeMap;

use seedlog_core::{config::topic_key, protocol::ErrorCode};

use self::catalogue::{FLUSH_POLICY, MIN_ISR, OF_WRITES, OTHERS, RETENTION_TIME, Setting};
use super::{
    Auditor,
    defaults::{BROKER, GROUP, TOPIC, alter, describe},
    partition::Partition,
    script::{Connection, Step, Stop, expect_error, require, succeeded},
};
use crate::{
    group::{OFFSETS_TOPIC, SWARM_GROUP},
    share,
};

/// How many settings an attempt changes, beside one whose effect it checks.
const SETTINGS_PER_ATTEMPT: usize = 3;
/// The source of a value from `server.properties`.
const STATIC: i8 = 4;

/// In the order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Topic,
    Group,
    OneBroker,
    AllBrokers,
}

impl Level {
    /// Returns Kafka's number for the source of a value.
    const fn source(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::OneBroker => 2,
            Self::AllBrokers => 3,
            Self::Group => 8,
        }
    }

    const fn is_of_brokers(self) -> bool {
        matches!(self, Self::OneBroker | Self::AllBrokers)
    }
}

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    // The writes have old timestamps.
    let log = Partition::replicated(auditor, &[("retention.ms", "-1")]).await?;
    let setting = auditor.stream.pick(OF_WRITES);
    let mut intent = Intent::new(setting, &log.broker, &log.topic);
    for (level, value) in intent.prepare(auditor).await? {
        intent.apply(level, value).await?;
        intent.check_effect(&log).await?;
    }
    for _ in 0..SETTINGS_PER_ATTEMPT {
        let setting = auditor.stream.pick(OTHERS);
        let shared = auditor.plan.target.topic.clone();
        let mut intent = Intent::new(setting, &log.broker, &shared);
        if let Some(group) = live_group(auditor, setting) {
            (intent.resource, intent.is_live_group) = (group, true);
        } else if !setting.own.is_empty()
            || setting.is_of_groups()
            // A topic keeps the configs that the scenario gave it.
            || setting.is_of_topics() && intent.is_set(Level::Topic).await?
        {
            intent.resource = &log.topic;
        }
        for (level, value) in intent.prepare(auditor).await? {
            intent.apply(level, value).await?;
        }
    }
    Ok(())
}

/// Returns the clients' group, if they have one and the setting has values for it.
fn live_group(auditor: &Auditor, setting: &Setting) -> Option<&'static str> {
    let (topic, group) = match setting.name.starts_with("share.") {
        true => (share::STATE_TOPIC, share::GROUP),
        false => (OFFSETS_TOPIC, SWARM_GROUP),
    };
    let has_values = setting.is_of_groups() && !setting.shared.is_empty();
    (has_values && auditor.plan.has_topic(topic)).then_some(group)
}

/// Begins with the mistake that could cost the most: the topic inherits its retention, and only its leader has a short one.
pub(super) async fn retention_time(auditor: &mut Auditor) -> Step {
    let log = Partition::target(auditor).await?;
    let mut intent = Intent::new(&RETENTION_TIME, &log.broker, &log.topic);
    let steps = intent.prepare(auditor).await?;
    if intent.knows_defaults {
        let mistake = vec![(Level::Topic, None), (Level::OneBroker, Some("4000"))];
        intent.apply_slowly(auditor, mistake).await?;
    }
    intent.apply_slowly(auditor, steps).await
}

/// Changes the policy of the clients' topic and its defaults, so that the topic has its own value at times and inherits one at others.
pub(super) async fn flush_policy(auditor: &mut Auditor) -> Step {
    let broker = auditor.any_broker().await?;
    let topic = auditor.plan.target.topic.clone();
    let mut intent = Intent::new(&FLUSH_POLICY, &broker, &topic);
    let steps = intent.prepare(auditor).await?;
    intent.apply_slowly(auditor, steps).await
}

/// As [`flush_policy`], for a setting whose default is the same on all brokers, and cannot be deleted.
pub(super) async fn min_isr(auditor: &mut Auditor) -> Step {
    let (broker, topic) = (
        auditor.any_broker().await?,
        auditor.plan.target.topic.clone(),
    );
    let mut intent = Intent::new(&MIN_ISR, &broker, &topic);
    for (level, value) in [(Level::OneBroker, Some("1")), (Level::AllBrokers, None)] {
        let guarantee = "all brokers have one default min ISR";
        let code = intent.alter(level, value).await?;
        expect_error(code, ErrorCode::InvalidConfig, guarantee)?;
    }
    let of_cluster = MIN_ISR.shared.iter().copied().map(Some).collect();
    let mut of_topic = intent.draw_values(auditor, Level::Topic);
    of_topic.push(Some("2"));
    let steps = vec![(Level::AllBrokers, of_cluster), (Level::Topic, of_topic)];
    let steps = interleave(auditor, steps);
    intent.apply_slowly(auditor, steps).await
}

/// A value, or its deletion.
type Change = Option<&'static str>;

/// The values that the operator has given one setting.
struct Intent<'a> {
    setting: &'static Setting,
    broker: &'a Connection,
    /// The name of the topic or the group.
    resource: &'a str,
    is_live_group: bool,
    values: BTreeMap<Level, &'static str>,
    /// Whether the broker levels are known, because the operator has cleared them.
    knows_defaults: bool,
}

impl<'a> Intent<'a> {
    const fn new(setting: &'static Setting, broker: &'a Connection, resource: &'a str) -> Self {
        Self {
            setting,
            broker,
            resource,
            is_live_group: false,
            values: BTreeMap::new(),
            knows_defaults: false,
        }
    }

    /// Clears what an earlier attempt left, and returns the steps of this one.
    async fn prepare(&mut self, auditor: &mut Auditor) -> Step<Vec<(Level, Change)>> {
        let mut levels = Vec::new();
        levels.extend(self.setting.is_of_topics().then_some(Level::Topic));
        if self.setting.is_of_groups() {
            levels.push(Level::Group);
            // A heartbeat interval must stay below the session timeout, which a scenario shortens.
            if let Some(kind) = self.setting.name.strip_suffix("heartbeat.interval.ms")
                && !self.is_live_group
            {
                let (group, name) = ((GROUP, self.resource), format!("{kind}session.timeout.ms"));
                succeeded(alter(self.broker, group, &name, Some("50000")).await?)?;
            }
        }
        if self.setting.broker_name().is_some() {
            succeeded(self.alter(Level::AllBrokers, None).await?)?;
            self.apply(Level::OneBroker, None).await?;
            // The scenario depends on the properties that it sets.
            let described = self.describe(Level::OneBroker).await?;
            self.knows_defaults = described.is_none_or(|(_, source)| source != STATIC);
            if self.knows_defaults {
                levels.extend([Level::OneBroker, Level::AllBrokers]);
            }
        }
        let of_level = |level| (level, self.draw_values(auditor, level));
        let steps = levels.into_iter().map(of_level).collect();
        Ok(interleave(auditor, steps))
    }

    /// Draws a value, another one and their deletion.
    fn draw_values(&self, auditor: &mut Auditor, level: Level) -> Vec<Change> {
        let values = match self.setting.own {
            own if own.is_empty() || level.is_of_brokers() || self.is_live_group => {
                self.setting.shared
            }
            own => own,
        };
        let first = auditor.stream.index(values.len());
        let two = values.iter().copied().cycle().skip(first).take(2);
        two.map(Some).chain([None]).collect()
    }

    /// Leaves time for faults under each value.
    async fn apply_slowly(&mut self, auditor: &mut Auditor, steps: Vec<(Level, Change)>) -> Step {
        for (level, value) in steps {
            self.apply(level, value).await?;
            if !auditor.plan.must_complete {
                let pause_ms = auditor.stream.magnitude(100..=6_000);
                auditor.io.sleep(pause_ms).await;
            }
        }
        Ok(())
    }

    /// Takes a step, and waits until the broker describes its result.
    async fn apply(&mut self, level: Level, change: Change) -> Step {
        succeeded(self.alter(level, change).await?)?;
        match change {
            Some(value) => self.values.insert(level, value),
            None => self.values.remove(&level),
        };
        let otherwise = format!("{} is not described as {:?}", self.name(level), self.values);
        let is_described = async || self.is_described(level).await;
        self.broker.until(&otherwise, is_described).await
    }

    /// Returns whether the resource of a level has the intended value, and names its source.
    async fn is_described(&self, level: Level) -> Step<bool> {
        let levels: &[Level] = match level.is_of_brokers() {
            true => &[Level::OneBroker, Level::AllBrokers],
            false => &[level],
        };
        let intended = levels.iter().find_map(|level| {
            let value = self.values.get(level)?;
            Some(((*value).to_owned(), level.source()))
        });
        let described = self.describe(levels[0]).await?;
        let is_dynamic = |source: i8| levels.iter().any(|level| level.source() == source);
        Ok(described.filter(|(_, source)| is_dynamic(*source)) == intended)
    }

    async fn check_effect(&self, log: &Partition) -> Step {
        let name = self.setting.name;
        let default = topic_key(name).and_then(|key| key.default_text());
        let default = default.filter(|_| self.knows_defaults);
        let Some(value) = self.values.values().next().copied().or(default) else {
            return Ok(());
        };
        self.require_undisturbed().await?;
        let result = effects::check_writes(log, name, value).await;
        if matches!(result, Err(Stop::Wrong(..))) {
            self.require_undisturbed().await?;
        }
        result
    }

    async fn require_undisturbed(&self) -> Step {
        for level in [Level::Topic, Level::OneBroker] {
            let is_described = self.is_described(level).await?;
            require(is_described, "another request has changed the setting")?;
        }
        Ok(())
    }

    async fn is_set(&self, level: Level) -> Step<bool> {
        let described = self.describe(level).await?;
        Ok(described.is_some_and(|(_, source)| source == level.source()))
    }

    async fn alter(&self, level: Level, change: Change) -> Step<i16> {
        let (kind, resource) = self.resource(level);
        alter(self.broker, (kind, &resource), self.name(level), change).await
    }

    async fn describe(&self, level: Level) -> Step<Option<(String, i8)>> {
        let (kind, resource) = self.resource(level);
        describe(self.broker, (kind, &resource), self.name(level)).await
    }

    fn resource(&self, level: Level) -> (i8, String) {
        match level {
            Level::Topic => (TOPIC, self.resource.to_owned()),
            Level::Group => (GROUP, self.resource.to_owned()),
            Level::OneBroker => (BROKER, (self.broker.node + 1).to_string()),
            Level::AllBrokers => (BROKER, String::new()),
        }
    }

    fn name(&self, level: Level) -> &'static str {
        let of_brokers = self.setting.broker_name().filter(|_| level.is_of_brokers());
        of_brokers.unwrap_or(self.setting.name)
    }
}

/// Merges the levels' steps at random, and keeps the order of each.
fn interleave(auditor: &mut Auditor, mut left: Vec<(Level, Vec<Change>)>) -> Vec<(Level, Change)> {
    let mut steps = Vec::new();
    while !left.is_empty() {
        let next = auditor.stream.index(left.len());
        let (level, changes) = &mut left[next];
        steps.push((*level, changes.remove(0)));
        left.retain(|(_, changes)| !changes.is_empty());
    }
    steps
}
