//! What an operator does to a tiered cluster after a run: a restore from the store, a quorum forced on old metadata, and the
//! end of tiering. Each runs on a [copy](super::copy) with its own objects, which clients then read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::{
    log::checkpoint::parse_offsets,
    logdir::files::LOG_START,
    protocol::FRAME_PREFIX_BYTES,
    recover::{FileChange, Gap, RecoverError, RemoteBackup, RemoteHistory},
    remote::{StoreError, StoreOp, StoreResult},
    storage::{FileOp, FilePath, LogDirId},
};

use super::{
    Cluster, copy,
    forced_quorum::{self, Required},
    inject::Effect,
    late_requests,
};
use crate::{
    clock::Clock,
    disk::{Disk, Survival},
    history::PartitionRef,
    model::{
        RetentionConfigs,
        uploads::{self, Uploads},
    },
    partition_table::real,
    plan::{Fault, StoreFault, TieredRecovery, node_id},
    workload::{Target, configure_topic},
};

const CHECKER: &str = "TieredRecovery";
const METADATA: &str = "__cluster_metadata-0/";

/// The state at a moment of the run.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    objects: BTreeMap<String, Bytes>,
    disks: Option<Vec<Disk>>,
    /// By node.
    retention: Vec<RetentionConfigs>,
    /// The committed end of each remote log, and its in-sync replicas.
    logs: BTreeMap<PartitionRef, (i64, BTreeSet<usize>)>,
}

impl Moment {
    fn of(cluster: &Cluster) -> Self {
        let model = cluster.checkers.model();
        let tiered = model
            .partition_table()
            .of_clients()
            .filter(|it| Uploads::of(model, *it).segments().next().is_some());
        let log = |it| {
            (
                Uploads::of(model, it).committed_end(),
                model.in_sync_at_last_commit(it).into_iter().collect(),
            )
        };
        Self {
            objects: cluster.stores.right.objects.clone(),
            disks: copy::snapshots(cluster),
            retention: Vec::from_iter(
                (0..cluster.hosts.len()).map(|it| model.retention_configs(it)),
            ),
            logs: tiered.map(|it| (it, log(it))).collect(),
        }
    }

    fn partition_refs(&self, cluster: &Cluster) -> Vec<PartitionRef> {
        let model = cluster.checkers.model();
        self.logs
            .keys()
            .copied()
            .filter(|it| {
                model.drained_bounds(*it).is_some() && !model.partition_table().is_gone(*it)
            })
            .collect()
    }
}

pub(super) fn inject(cluster: &mut Cluster, step: TieredRecovery) -> Effect {
    let outcome = match step {
        TieredRecovery::Snapshot => {
            // A store that has just lost its backups is beyond a restore.
            cluster.stores.moment = (!cluster.stores.has_lost).then(|| Moment::of(cluster));
            return Effect::Later;
        }
        _ if !cluster.checkers.model().is_whole() || !cluster.all_ready() => None,
        TieredRecovery::Restore => restore(cluster),
        TieredRecovery::Adopt => adopt(cluster),
        TieredRecovery::Disable => disable(cluster),
    };
    if let Some(Err((guarantee, seen))) = &outcome {
        cluster.fail(CHECKER, guarantee, seen.clone());
    }
    outcome.map_or(Effect::None, |_| Effect::Now)
}

/// `None` if the step does not apply; otherwise a broken guarantee, and what was seen.
type Outcome = Option<Result<(), (&'static str, String)>>;

fn restore(cluster: &mut Cluster) -> Outcome {
    let earlier = cluster
        .stores
        .moment
        .clone()
        .filter(|it| !it.partition_refs(cluster).is_empty());
    let moment = earlier
        .filter(|_| !cluster.chance.one_in(3))
        .unwrap_or_else(|| Moment::of(cluster));
    let partition_refs = Some(moment.partition_refs(cluster)).filter(|it| !it.is_empty())?;
    let model = cluster.checkers.model();
    let first = (0..cluster.hosts.len())
        .find(|it| model.is_voter(*it) && cluster.hosts[*it].seat.config.is_broker())?;
    let disks = cluster
        .hosts
        .iter()
        .map(|it| Disk::new(it.seat.config.log_dirs));
    let mut new = copy::on_disks(cluster, disks.collect(), |_| true);
    new.stores.right.objects = moment.objects.clone();
    let lost = lose_an_object(cluster, &mut new);
    let gaps = start(cluster, &mut new, first).and_then(|(id, history)| {
        if lost.is_none() {
            read(cluster, &mut new, &moment, &[]);
        }
        copy_history(&mut new, &id, history)
    });
    let gaps = match gaps {
        Ok(gaps) => gaps,
        Err(error) => {
            return Some(Err((
                "a restore from a working store finishes",
                error.to_string(),
            )));
        }
    };
    let model = cluster.checkers.model();
    let is_false = |gap: &&Gap| {
        model
            .partition_table()
            .partition_ref(&gap.partition)
            .is_some_and(|first| {
                let partition_ref = model.partition_table().newest(first);
                let offsets =
                    gap.offsets.start.max(model.deletable(partition_ref))..gap.offsets.end;
                let is_lost = lost.as_ref().is_some_and(|(at, it)| {
                    *at == partition_ref && it.start <= offsets.start && offsets.end <= it.end
                });
                partition_refs.contains(&partition_ref) && !offsets.is_empty() && !is_lost
            })
    };
    if let Some(gap) = gaps.iter().find(is_false) {
        return Some(Err((
            "a restore takes all that is intact",
            format!("{gap}; lost: {lost:?}"),
        )));
    }
    new.stores
        .right
        .objects
        .retain(|key, _| !moment.objects.contains_key(key));
    new.inject(&Fault::PowerLossAll {
        down_ms: 10,
        survival: Survival::Scattered,
    });
    read(cluster, &mut new, &moment, &gaps);
    Some(Ok(()))
}

fn read(cluster: &mut Cluster, new: &mut Cluster, moment: &Moment, gaps: &[Gap]) {
    let partition_refs = moment.partition_refs(cluster);
    let required = partition_refs.iter().map(|partition_ref| {
        let name = real(
            cluster
                .checkers
                .model()
                .partition_table()
                .partition(*partition_ref),
        );
        let gaps = gaps.iter().filter(|it| it.partition == name);
        Required {
            partition_ref: *partition_ref,
            offsets: 0..moment.logs[partition_ref].0,
            except: gaps.map(|it| it.offsets.clone()).collect(),
        }
    });
    let required = Vec::from_iter(required);
    forced_quorum::read_again(
        cluster,
        new,
        &required,
        (
            CHECKER,
            "a restore serves every uploaded record that it does not name as missing",
        ),
    );
}

/// In half of the runs, removes a chunk, or an index that a later one follows. Returns the offsets that are then lost.
fn lose_an_object(
    cluster: &Cluster,
    new: &mut Cluster,
) -> Option<(PartitionRef, std::ops::Range<i64>)> {
    let (model, objects) = (cluster.checkers.model(), &mut new.stores.right.objects);
    let mut all = Vec::from_iter(objects.iter().filter_map(|(key, it)| {
        Some((
            key.clone(),
            model.partition_of_object(key)?,
            uploads::offsets_of(key, it)?,
        ))
    }));
    if all.is_empty() || new.chance.one_in(2) {
        return None;
    }
    let (key, partition_ref, offsets) = all.swap_remove(new.chance.index(all.len()));
    // Without the latest index, an upload cannot be told from one that never finished.
    let is_followed = all
        .iter()
        .any(|it| it.1 == partition_ref && it.0.ends_with(".index") && it.2.start >= offsets.end);
    let lost = if key.ends_with(".chunk") {
        offsets
    } else {
        is_followed.then_some(0..0)?
    };
    objects.remove(&key).map(|_| (partition_ref, lost))
}

/// Performs requests for the restore command, which is killed after `budget` of them.
fn performer(new: &mut Cluster, mut budget: u64) -> impl FnMut(Vec<StoreOp>) -> Vec<StoreResult> {
    move |ops| {
        let perform = |op| {
            budget = budget
                .checked_sub(1)
                .ok_or_else(|| StoreError::Failed("killed".to_owned()))?;
            new.stores.right.perform(new.engine.now(), op)
        };
        ops.iter().map(perform).collect()
    }
}

/// Starts the restored nodes. Returns their cluster id.
fn start(
    old: &Cluster,
    new: &mut Cluster,
    first: usize,
) -> Result<(String, RemoteHistory), RecoverError> {
    let (now, config) = (
        Clock::new(0).read(old.now()).wall,
        new.hosts[first].seat.config.clone(),
    );
    let brokers = Vec::from_iter(
        old.hosts
            .iter()
            .filter(|it| it.seat.config.is_broker())
            .map(|it| it.seat.id),
    );
    let backup = RemoteBackup::read(None, now, &mut performer(new, u64::MAX))?;
    let (plan, history) = backup.prepare(
        &config,
        Some(&brokers),
        [1; 32],
        now,
        &mut performer(new, u64::MAX),
    )?;
    if !history.is_read_in_place() {
        history.copy(&mut performer(new, u64::MAX), &mut |_, _| {})?;
    }
    let mut disk = Disk::new(config.log_dirs);
    for change in plan.changes().iter().cloned() {
        if let FileChange::Replace(path, content) = change {
            let _exists = disk.apply(&FileOp::CreateDir { dir: path.parent() });
            copy::replace_file(&mut disk, path, content).expect("the disk works");
        }
    }
    let id = copy::identity(&disk)
        .and_then(|it| it.cluster_id)
        .expect("the plan has an identity");
    new.hosts[first].device.disk = disk.snapshot(&mut new.chance).expect("the disk works");
    new.inject(&Fault::Join {
        node: node_id(first),
    });
    forced_quorum::bring_back_the_others(new, first);
    Ok((id, history))
}

/// The command is killed twice, while the cluster runs.
fn copy_history(
    new: &mut Cluster,
    id: &str,
    mut history: RemoteHistory,
) -> Result<Vec<Gap>, RecoverError> {
    for _ in 0..2 {
        let budget = new.chance.magnitude(1..=500);
        let Err(_killed) = history.copy(&mut performer(new, budget), &mut |_, _| {}) else {
            break;
        };
        new.run(new.now().plus_millis(1_000), |_| false);
        history = RemoteHistory::resume(id, &mut performer(new, u64::MAX))?.unwrap_or(history);
    }
    history.copy(&mut performer(new, u64::MAX), &mut |_, _| {})
}

/// The survivor's metadata lacks the commits of uploads whose records have left its disk.
fn adopt(cluster: &mut Cluster) -> Outcome {
    let (moment, model) = (cluster.stores.moment.as_ref()?, cluster.checkers.model());
    let survivor = (0..cluster.hosts.len()).find(|it| model.is_voter(*it))?;
    let (mut disks, old) = (copy::snapshots(cluster)?, &moment.disks.as_ref()?[survivor]);
    let files = |disk: &Disk| {
        Vec::from_iter(
            disk.files()
                .into_iter()
                .map(|it| it.0)
                .filter(|it| it.starts_with(METADATA)),
        )
    };
    let path = |name: &str| {
        name.split('/')
            .fold(FilePath::root(LogDirId(0)), |path, part| path.join(part))
    };
    for name in files(&disks[survivor]) {
        disks[survivor]
            .apply(&FileOp::Remove { path: path(&name) })
            .ok()?;
    }
    for name in files(old) {
        copy::replace_file(
            &mut disks[survivor],
            path(&name),
            Bytes::copy_from_slice(old.read_file(&name)?),
        )?;
    }
    let survives = |it: &PartitionRef| {
        disks.len() == 1
            || moment.logs[it].1.contains(&survivor)
                && model.in_sync_at_last_commit(*it).contains(&survivor)
    };
    let required = Vec::from_iter(
        moment
            .partition_refs(cluster)
            .into_iter()
            .filter(survives)
            .map(Required::all),
    );
    let retention = moment.retention[survivor].clone();
    let mut recovered =
        copy::of(cluster, disks, Some(survivor)).filter(|_| !required.is_empty())?;
    (cluster.checkers.model_mut()).restore_retention(survivor, &retention);
    recovered.stores.right.objects = cluster.stores.right.objects.clone();
    recovered.inject(&Fault::Store(StoreFault::Throttled, 3_000));
    forced_quorum::bring_back_the_others(&mut recovered, survivor);
    forced_quorum::read_again(
        cluster,
        &mut recovered,
        &required,
        (
            CHECKER,
            "a forced quorum keeps the uploads whose commits it lost",
        ),
    );
    Some(Ok(()))
}

/// Turns tiering off for one topic through faults, and on again.
fn disable(cluster: &mut Cluster) -> Outcome {
    let (moment, model) = (Moment::of(cluster), cluster.checkers.model());
    let partition_refs = moment.partition_refs(cluster);
    let target = Target::new(model.partition_table(), *partition_refs.first()?);
    let is_disabled = |partition_ref: PartitionRef| {
        Target::new(model.partition_table(), partition_ref).topic == target.topic
    };
    let mut new = copy::of(cluster, moment.disks?, None)?;
    new.stores.right.objects = moment.objects;
    let configure = |new: &mut Cluster, name, value| {
        for node in 0..new.hosts.len() {
            if new.hosts[node].is_running() {
                late_requests::deliver(
                    new,
                    node,
                    0,
                    configure_topic(0, &target, name, value).slice(FRAME_PREFIX_BYTES..),
                );
            }
        }
        let pause = new.chance.magnitude(5..=3_000);
        new.run(new.now().plus_millis(pause), |_| false);
    };
    new.run(new.now().plus_millis(60_000), Cluster::all_ready);
    let (deadline, mut faults) = (new.now().plus_millis(180_000), 2);
    while let Some(key) = new
        .stores
        .right
        .objects
        .keys()
        .find(|it| model.partition_of_object(it).is_some_and(is_disabled))
    {
        if new.now() > deadline {
            return Some(Err((
                "turning tiering off deletes the topic's objects",
                format!("{key} is left"),
            )));
        }
        configure(&mut new, "remote.log.delete.on.disable", "true");
        configure(&mut new, "remote.storage.enable", "false");
        if faults > 0 {
            let node = new.chance.index(new.hosts.len());
            new.inject(&Fault::power_loss(node, 10, Survival::Scattered));
            new.inject(&Fault::Store(StoreFault::Late, 2_000));
            faults -= 1;
        }
    }
    configure(&mut new, "remote.storage.enable", "true");
    new.run(new.now().plus_millis(10_000), |_| false);
    let required = partition_refs.iter().map(|&partition_ref| {
        // Local retention may have gone on until tiering ended.
        let start = if is_disabled(partition_ref) {
            first_offset(&new, &model.partition_table().directory_name(partition_ref))
        } else {
            0
        };
        Required {
            offsets: start..i64::MAX,
            ..Required::all(partition_ref)
        }
    });
    let required = Vec::from_iter(required);
    forced_quorum::read_again(
        cluster,
        &mut new,
        &required,
        (
            CHECKER,
            "turning tiering off keeps the local records, and those of other topics",
        ),
    );
    Some(Ok(()))
}

/// Returns the offset from which all disks with this directory have its records.
fn first_offset(cluster: &Cluster, directory: &str) -> i64 {
    let first = |node| {
        let files = cluster.disk(node).files();
        files
            .iter()
            .filter_map(|(name, _)| {
                name.strip_prefix(directory)?
                    .strip_prefix('/')?
                    .strip_suffix(".log")?
                    .parse()
                    .ok()
            })
            .min()
            .or_else(|| {
                // An empty log may have no segment.
                let starts = parse_offsets(cluster.disk(node).read_file(LOG_START)?).ok()?;
                starts
                    .into_iter()
                    .find_map(|(it, start)| (it.to_string() == directory).then_some(start))
            })
    };
    (0..cluster.hosts.len())
        .filter_map(first)
        .max()
        .unwrap_or(0)
}
