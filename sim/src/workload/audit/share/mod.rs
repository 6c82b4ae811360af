//! Independent members of a share group.

mod admin;
mod dead_letters;
mod member;
mod session;

pub(crate) use self::dead_letters::watcher;
use self::member::Member;
use super::{
    brokers::Brokers,
    defaults,
    script::{Io, Script, Step, Stop, succeeded},
};
use crate::{
    application::{Application, Observation},
    random::Stream,
    share::{GROUP, ShareObservation, SharePlan},
};

impl Io {
    fn observe_share(&self, observation: ShareObservation) {
        self.observe(Observation::Share(observation));
    }
}

/// Sets the group's configs, and waits until every broker has them.
pub(crate) fn configure(plan: SharePlan) -> Box<dyn Application> {
    let io = Io::default();
    Box::new(Script::new(io.clone(), async move {
        while set_configs(&io, &plan).await.is_err() {
            io.sleep(200).await;
        }
    }))
}

async fn set_configs(io: &Io, plan: &SharePlan) -> Step {
    let (group, limit) = ((defaults::GROUP, GROUP), plan.delivery_limit.to_string());
    let dead_letters = plan.dead_letters.iter().flat_map(|target| {
        [
            ("errors.deadletterqueue.copy.record.enable", "true"),
            ("errors.deadletterqueue.topic.name", target.topic.as_str()),
        ]
    });
    let configs = [
        ("share.auto.offset.reset", "earliest"),
        ("share.isolation.level", "read_committed"),
        ("share.delivery.count.limit", &limit),
    ];
    for (key, value) in configs.into_iter().chain(dead_letters) {
        succeeded(defaults::set(&io.connect(0).await?, group, key, value).await?)?;
        for node in 0..plan.nodes {
            let broker = io.connect(node).await?;
            let is_set = async || Ok(defaults::get(&broker, group, key).await? == value);
            broker.until("a broker lacks the config", is_set).await?;
        }
    }
    Ok(())
}

/// Starts a member that misbehaves now and then.
pub(crate) fn member(plan: SharePlan, number: u64, stream: Stream) -> Box<dyn Application> {
    let brokers = Brokers::new(plan.nodes, stream);
    let io = brokers.io.clone();
    let mut member = Member::new(plan, number, brokers, true);
    Box::new(Script::new(io.clone(), async move {
        loop {
            let pause = match member.poll().await {
                Ok(_) => member.brokers.stream.magnitude(1..=500),
                Err(stop) => {
                    report(&io, stop);
                    member.brokers.stream.within(50..=1_000)
                }
            };
            io.sleep(pause).await;
        }
    }))
}

/// Starts a client that creates and deletes other share groups.
pub(crate) fn administrator(plan: SharePlan, stream: Stream) -> Box<dyn Application> {
    let mut brokers = Brokers::new(plan.nodes, stream);
    Box::new(Script::new(brokers.io.clone(), async move {
        loop {
            brokers.io.sleep(brokers.stream.within(1..=8_000)).await;
            if let Err(stop) = admin::create_and_delete_group(&mut brokers, &plan).await {
                report(&brokers.io, stop);
            }
        }
    }))
}

/// After the faults: accepts records until the group has no lag, and the other members have expired.
pub(crate) fn last_member(plan: SharePlan, stream: Stream) -> Box<dyn Application> {
    let brokers = Brokers::new(plan.nodes, stream);
    let io = brokers.io.clone();
    let mut member = Member::new(plan.clone(), 0, brokers, false);
    Box::new(Script::new(io.clone(), async move {
        loop {
            let mut finish = async || {
                while member.poll().await? {}
                admin::require_no_lag(&mut member.brokers, &plan).await?;
                dead_letters::read(&mut member.brokers, &plan).await?;
                admin::create_and_delete_group(&mut member.brokers, &plan).await
            };
            let Err(stop) = finish().await else {
                member.brokers.count("share-no-lag");
                return io.observe_share(ShareObservation::Final);
            };
            report(&io, stop);
            io.sleep(100).await;
        }
    }))
}

fn report(io: &Io, stop: Stop) {
    io.observe_share(match stop {
        Stop::Wrong(guarantee, seen) => ShareObservation::Wrong { guarantee, seen },
        Stop::Interrupted(why) => {
            ShareObservation::Waiting(format!("{}: {why}", io.last_request()))
        }
    });
}
