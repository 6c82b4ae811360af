//! Seeded histories in which members of both protocols come and go while coordinators fail.

use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng, SeedableRng},
};

use super::*;
use crate::protocol::consumer::decode_subscription;

struct Dice(ChaCha12Rng);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0.next_u32() as usize % bound
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Eager,
    Cooperative,
    Consumer,
    Regex,
}

#[derive(Debug)]
enum Phase {
    Join,
    Joining(ReplyToken),
    Syncing(ReplyToken),
    Consuming,
}

#[derive(Debug)]
struct Client {
    kind: Kind,
    id: String,
    instance: Option<String>,
    epoch: i32,
    owned: Vec<i32>,
    phase: Phase,
}

impl Client {
    fn new(dice: &mut Dice, slot: usize) -> Self {
        let kinds = [
            Kind::Eager,
            Kind::Eager,
            Kind::Cooperative,
            Kind::Cooperative,
            Kind::Consumer,
            Kind::Regex,
        ];
        Self {
            kind: kinds[dice.below(kinds.len())],
            id: String::new(),
            instance: (dice.below(2) == 0).then(|| slot.to_string()),
            epoch: 0,
            owned: Vec::new(),
            phase: Phase::Join,
        }
    }

    fn act(&mut self, world: &mut World) {
        let result = match self.kind {
            Kind::Eager | Kind::Cooperative => self.act_classic(world),
            Kind::Consumer | Kind::Regex => self.act_consumer(world),
        };
        let Err(error) = result else { return };
        self.phase = Phase::Join;
        match error {
            E::RebalanceInProgress
            | E::NotCoordinator
            | E::MemberIdRequired
            | E::UnreleasedInstanceId => return,
            E::IllegalGeneration | E::FencedMemberEpoch => {}
            E::UnknownMemberId | E::FencedInstanceId | E::GroupIdNotFound => self.id.clear(),
            other => panic!("{self:?} received {other}"),
        }
        (self.epoch, self.owned) = (0, Vec::new());
    }

    fn act_consumer(&mut self, world: &mut World) -> Result<(), E> {
        if self.id.is_empty() {
            self.id = format!("m{}", world.tokens);
        }
        let mut request = beat(&self.id, self.epoch, &self.owned);
        request.instance_id = self.instance.as_deref().map(text);
        if self.kind == Kind::Regex {
            (
                request.subscribed_topic_names,
                request.subscribed_topic_regex,
            ) = (Some(Vec::new()), Some(text("t+")));
        }
        (self.epoch, self.owned) = world.beat(&request)?;
        Ok(())
    }

    fn act_classic(&mut self, world: &mut World) -> Result<(), E> {
        let check = |error| if error == E::None { Ok(()) } else { Err(error) };
        match self.phase {
            Phase::Joining(token) | Phase::Syncing(token) if world.held.contains_key(&token) => {}
            Phase::Join => {
                self.owned.retain(|_| self.kind == Kind::Cooperative);
                let mut request = join_with(&self.id, &["range"], &self.owned);
                request.group_instance_id = self.instance.as_deref().map(text);
                self.phase = Phase::Joining(world.send(9, &request));
            }
            Phase::Joining(token) => {
                let response = world.take::<Join>(token).ok_or(E::NotCoordinator)?;
                self.id = response.member_id.to_string();
                check(error(response.error_code))?;
                self.epoch = response.generation_id;
                self.phase =
                    Phase::Syncing(world.send(5, &sync(&self.id, self.epoch, &plan(&response))));
            }
            Phase::Syncing(token) => {
                let assigned = synced(&world.take::<Sync>(token).ok_or(E::NotCoordinator)?)?;
                let revoked = self
                    .owned
                    .iter()
                    .any(|partition| !assigned.contains(partition));
                self.phase = if revoked {
                    Phase::Join
                } else {
                    Phase::Consuming
                };
                self.owned = assigned;
            }
            Phase::Consuming => check(world.heartbeat(&self.id, self.epoch))?,
        }
        Ok(())
    }
}

/// Leaves each partition with a member that claims it, and spreads the rest.
fn plan(response: &JoinGroupResponseData) -> Vec<(&str, Vec<i32>)> {
    let members = &response.members;
    let mut plan: Vec<_> = members
        .iter()
        .map(|member| (member.member_id.as_str(), Vec::new()))
        .collect();
    for partition in (0..4).filter(|_| !members.is_empty()) {
        let owner = members.iter().position(|member| {
            decode_subscription(&member.metadata)
                .unwrap()
                .1
                .owned_partitions[0]
                .partitions
                .contains(&partition)
        });
        plan[owner.unwrap_or(partition as usize % members.len())]
            .1
            .push(partition);
    }
    plan
}

fn assert_replay_equals_live(world: &mut World, dice: &mut Dice) {
    for end in [0, dice.below(world.log.len() + 1), world.log.len()] {
        let mut loaded = world.load(&world.compacted(end));
        assert_eq!(loaded.offsets(), world.offsets());
        let state = world.state();
        // A classic rebalance is not stored until it completes.
        if !state.ends_with("Rebalance") {
            assert_eq!(loaded.state(), state);
            assert_eq!(loaded.describe(6), world.describe(6));
            assert_eq!(loaded.describe_consumer(), world.describe_consumer());
        }
    }
}

fn assert_single_owners(world: &mut World, clients: &[Client]) {
    let members = world.describe_consumer().members;
    let current = clients.iter().filter(|client| {
        members
            .iter()
            .any(|member| member.member_id.as_str() == client.id)
    });
    let mut owned: Vec<_> = current.flat_map(|client| &client.owned).collect();
    owned.sort();
    assert!(owned.is_sorted_by(|a, b| a < b), "{clients:#?}");
}

fn assert_converges(world: &mut World, clients: &mut [Client]) {
    for _ in 0..60 {
        clients.iter_mut().for_each(|client| client.act(world));
        world.advance(2_000);
    }
    let mut owned: Vec<_> = clients
        .iter()
        .flat_map(|client| client.owned.clone())
        .collect();
    owned.sort_unstable();
    assert_eq!(owned, [0, 1, 2, 3], "{} {clients:#?}", world.state());
    assert!(world.state().ends_with("Stable"));
}

#[test]
fn mixed_groups_replay_exactly_keep_single_owners_and_converge() {
    for seed in 0..60 {
        println!("seed {seed}");
        let mut dice = Dice(ChaCha12Rng::seed_from_u64(seed));
        let mut world = World::new(&[
            (
                "group.initial.rebalance.delay.ms",
                ["0", "1000"][dice.below(2)],
            ),
            (
                "group.consumer.assignment.interval.ms",
                ["0", "1000"][dice.below(2)],
            ),
            (
                "group.consumer.migration.policy",
                ["bidirectional", "bidirectional", "upgrade"][dice.below(3)],
            ),
        ]);
        let mut clients: Vec<_> = (0..3).map(|slot| Client::new(&mut dice, slot)).collect();
        for offset in 0..400 {
            let slot = dice.below(clients.len());
            let client = &mut clients[slot];
            match dice.below(50) {
                0 => *client = Client::new(&mut dice, slot),
                1 | 2 => {
                    world.leave(&client.id);
                    *client = Client::new(&mut dice, slot);
                }
                3 => {
                    _ = world.beat(&Beat {
                        instance_id: client.instance.as_deref().map(text),
                        ..beat(&client.id, -2, &[])
                    });
                    *client = Client::new(&mut dice, slot);
                }
                4 => world.fail_over(),
                5 => assert_replay_equals_live(&mut world, &mut dice),
                6 => world.advance(dice.below(30_000) as u64),
                7..10 => world.advance(500),
                10 => client.phase = Phase::Join,
                11 | 12 => _ = world.commit(&client.id, client.epoch, dice.below(4) as i32, offset),
                _ => client.act(&mut world),
            }
            assert_single_owners(&mut world, &clients);
        }
        assert_converges(&mut world, &mut clients);

        // The log may end anywhere within a step that spans several batches.
        let mut truncated = world.load(&world.log[..dice.below(world.log.len())]);
        let mut restarted: Vec<_> = (0..3).map(|slot| Client::new(&mut dice, slot)).collect();
        assert_converges(&mut truncated, &mut restarted);
        for mut world in [world, truncated] {
            world.advance(15 * MINUTE);
            world.assert_drained();
        }
    }
}

#[test]
fn uniform_assignor_is_complete_balanced_and_sticky() {
    for seed in 0..40 {
        let mut dice = Dice(ChaCha12Rng::seed_from_u64(seed));
        let mut world = World::new(&[]);
        let sizes = [("u", 1), ("v", 2), ("w", 3)].map(|(name, id)| {
            let size = 1 + dice.below(20);
            world.create_topic(name, Uuid([id; 16]), size as i32);
            (text(name), size)
        });
        let equal_subscriptions = seed % 2 == 0;
        let mut before = BTreeMap::new();
        for newcomer in 0..8 {
            let names = sizes
                .iter()
                .filter(|_| newcomer == 0 || equal_subscriptions || dice.below(2) == 0);
            let subscribed_topic_names = Some(names.map(|(name, _)| name.clone()).collect());
            world
                .beat(&Beat {
                    subscribed_topic_names,
                    ..beat(&newcomer.to_string(), 0, &[])
                })
                .unwrap();
            let members = world.describe_consumer().members;
            let targets = |member: usize| members[member].target_assignment.topic_partitions.iter();
            let load = |member| {
                targets(member)
                    .map(|topic| topic.partitions.len())
                    .sum::<usize>()
            };
            let mut owners = BTreeMap::new();
            for (owner, topic) in
                (0..=newcomer).flat_map(|owner| targets(owner).map(move |topic| (owner, topic)))
            {
                let subscribes = |member: &usize| {
                    members[*member]
                        .subscribed_topic_names
                        .contains(&topic.topic_name)
                };
                assert!(subscribes(&owner), "seed {seed}");
                assert!(
                    (0..=newcomer)
                        .filter(subscribes)
                        .all(|other| load(owner) <= load(other) + 1),
                    "seed {seed}"
                );
                for index in &topic.partitions {
                    let partition = (topic.topic_name.to_string(), *index);
                    assert!(
                        !equal_subscriptions || owner == newcomer || before[&partition] == owner,
                        "seed {seed}"
                    );
                    assert_eq!(owners.insert(partition, owner), None, "seed {seed}");
                }
            }
            assert_eq!(
                owners.len(),
                sizes.iter().map(|(_, size)| size).sum::<usize>()
            );
            before = owners;
        }
    }
}
