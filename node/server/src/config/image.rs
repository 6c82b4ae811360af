//! The mounts of the container image: the data volumes and configuration files of Apache's, Confluent's and Bitnami's images.
//!
//! The image declares only the volume of [`OWN_DIR`]. So a mount at one of Kafka's paths is the operator's, never an anonymous volume.

use std::{
    env, fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use seedlog_core::{
    config::{OverrideMap, broker_keys},
    import::DATA_DIR,
};

use super::{Problems, file::read_properties, misspelt};
use crate::files::access_remedy;

const OWN_DIR: &str = "/var/lib/seedlog/data";
const KAFKA_DIR: &str = "/var/lib/kafka/data";

/// The log directories of Kafka's images, each with the highest mount point that counts as its volume. `/tmp` is scratch space.
const LOG_DIRS: [(&str, &str); 4] = [
    (KAFKA_DIR, "/var/lib/kafka"),
    ("/bitnami/kafka/data", "/bitnami"),
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
];

/// The only file that variables override. The images read the others instead of variables.
const SHARED_FILE: &str = "/mnt/shared/config/server.properties";

/// Confluent's image writes this file anew at each start. Start scripts then append settings to it.
const GENERATED_FILE: &str = "/etc/kafka/kafka.properties";

/// Parts of the images' start scripts that deployments replace in order to change settings.
const SCRIPTS: [&str; 7] = [
    "/etc/confluent/docker/configure",
    "/etc/confluent/docker/ensure",
    "/etc/confluent/docker/kafka.properties.template",
    "/etc/kafka/docker/configure",
    "/etc/kafka/docker/configureDefaults",
    "/etc/kafka/docker/launch",
    "/opt/bitnami/scripts",
];
const INIT_SCRIPTS_DIR: &str = "/docker-entrypoint-initdb.d";

/// The container that this process runs in.
pub(super) struct Image {
    /// The mount points, without the root.
    mounts: io::Result<Vec<PathBuf>>,
}

impl Image {
    /// Returns `None` outside the image, whose Dockerfile sets the variable.
    pub(super) fn current() -> Option<Self> {
        env::var_os("SEEDLOG_IMAGE").filter(|value| !value.is_empty())?;
        let mounts = fs::read("/proc/self/mountinfo").map(|table| {
            let table = String::from_utf8_lossy(&table);
            let points = table.lines().filter_map(|line| line.split(' ').nth(4));
            let points = points.filter(|point| *point != "/");
            points.map(|it| it.replace("\\040", " ").into()).collect()
        });
        Some(Self { mounts })
    }

    fn mounts(&self) -> impl Iterator<Item = &PathBuf> {
        self.mounts.iter().flatten()
    }

    /// Returns whether `dir` is on a volume that is mounted at `top` or below.
    fn has_volume(&self, dir: &Path, top: &str) -> bool {
        self.mounts()
            .any(|mount| dir.starts_with(mount) && mount.starts_with(top))
    }

    /// Adds the settings of a mounted `server.properties` to those of the variables.
    pub(super) fn read_file(
        &self,
        settings: &mut OverrideMap,
        problems: &mut Problems,
        notes: &mut Vec<String>,
    ) {
        settings.remove("mounted.conf.dir");
        let mut files = config_files();
        let is_stale =
            |it: &mut PathBuf| it == Path::new(GENERATED_FILE) && self.has_volume(it, "/");
        for stale in files.extract_if(.., is_stale) {
            skip_stale_file(&stale, settings, problems, notes);
        }
        let path = match &files[..] {
            [] if self.has_bitnami_entry("kraft/server.properties") => {
                return problems.add("kraft/server.properties in Bitnami's configuration directory is not read; move it up by one directory");
            }
            [] => return,
            [only] => only.clone(),
            several => {
                return problems.add(format!(
                    "cannot choose between the configuration files {}; mount only one, and make it readable",
                    listed(several)
                ));
            }
        };
        let shown = path.display();
        let file = match read_properties(&path, notes) {
            Ok(file) => file,
            Err(cause) => {
                let remedy = access_remedy(&path, &cause);
                let remedy = remedy.as_deref().unwrap_or("mount a properties file there");
                return problems.add(format!("cannot read {shown}: {cause}; {remedy}"));
            }
        };
        if file.is_empty() {
            notes.push(format!("the configuration file {shown} is empty"));
        }
        for (name, value) in file {
            let variable = settings
                .entry(name.clone())
                .or_insert_with(|| value.clone());
            if variable.trim() != value.trim() && path != Path::new(SHARED_FILE) {
                problems.add(format!(
                    "{name} has one value in {shown} and another in a KAFKA_* variable; remove one of them"
                ));
            }
        }
    }

    /// Names the mounted files that `--config` replaces.
    pub(super) fn note_ignored_files(&self, config: &Path, notes: &mut Vec<String>) {
        let config = config.canonicalize().ok();
        for file in config_files() {
            if file.canonicalize().ok() != config {
                notes.push(format!(
                    "ignoring {}: --config names another file",
                    file.display()
                ));
            }
        }
    }

    /// Rejects mounted scripts, which may hold any setting and need Kafka's Java tools.
    pub(super) fn check_scripts(&self, problems: &mut Problems) {
        let is_script = |mount: &&PathBuf| SCRIPTS.iter().any(|it| mount.starts_with(it));
        let mut scripts: Vec<PathBuf> = self.mounts().filter(is_script).cloned().collect();
        let init = Path::new(INIT_SCRIPTS_DIR);
        if may_hold(init, |name| name.ends_with(".sh")) {
            scripts.push(init.to_owned());
        }
        for script in scripts {
            problems.add(format!(
                "{}: mounted start scripts are not run; remove the mount, and give its settings as KAFKA_* variables",
                script.display()
            ));
        }
    }

    /// Sets `log.dirs` to the directory that holds data, or else to the mounted volume, unless it is given.
    ///
    /// `was_ignored` says that earlier images did not read the source of a given `log.dirs`, and used [`OWN_DIR`].
    pub(super) fn choose_log_dir(
        &self,
        settings: &mut OverrideMap,
        was_ignored: bool,
        problems: &mut Problems,
        notes: &mut Vec<String>,
    ) {
        let path = |name: &str| {
            let text = settings.get(name).map(|it| it.trim_matches([' ', ',']));
            text.filter(|it| !it.is_empty()).map(PathBuf::from)
        };
        let (mut given, single) = (
            path(broker_keys::LOG_DIRS.name()),
            path(broker_keys::LOG_DIR.name()),
        );
        let mut known = Vec::from(LOG_DIRS.map(|(dir, top)| (PathBuf::from(dir), top)));
        // Apache's image uses `log.dir`, and Confluent's and Bitnami's do not.
        known.extend(single.clone().map(|dir| (dir, "/")));
        let volumes = known.iter().filter(|(dir, top)| self.has_volume(dir, top));
        let volumes = distinct(volumes.map(|(dir, _)| dir.clone()));
        let all = known.into_iter().map(|(dir, _)| dir);
        let used = distinct(all.chain([OWN_DIR.into()]).filter(|dir| holds_data(dir)));

        let kafka = PathBuf::from(KAFKA_DIR);
        let is_bare =
            self.mounts.is_ok() && !self.has_volume(&kafka, "/") && !used.contains(&kafka);
        // Kafka's images have an anonymous volume there, which survives `docker compose up`.
        let replaced = given.take_if(|dir| *dir == kafka && is_bare);
        let dir = match (given, &used[..], &volumes[..]) {
            (Some(dir), ..) => {
                let is_successor = was_ignored || volumes.contains(&dir);
                if is_successor && holds_data(Path::new(OWN_DIR)) && !holds_data(&dir) {
                    problems.add(format!(
                        "log.dirs is {}, but this node's data is in {OWN_DIR}; move it there, or set KAFKA_LOG_DIRS={OWN_DIR}",
                        dir.display()
                    ));
                }
                dir
            }
            (None, [dir], _) | (None, [], [dir]) => dir.clone(),
            (None, [], []) => {
                if let Err(cause) = &self.mounts {
                    problems.add(format!(
                        "cannot find the data volume in /proc/self/mountinfo: {cause}; set log.dirs"
                    ));
                }
                OWN_DIR.into()
            }
            (None, [], several) => {
                return problems.add(format!(
                    "each of {} is on a volume; choose one with log.dirs (KAFKA_LOG_DIRS)",
                    listed(several)
                ));
            }
            (None, several, _) => {
                return problems.add(format!(
                    "each of {} holds data or is unreadable; choose one with log.dirs (KAFKA_LOG_DIRS)",
                    listed(several)
                ));
            }
        };

        let others = volumes.into_iter().chain(used).chain(replaced);
        self.note_volumes(&dir, &distinct(others.chain(single)), notes);
        settings.insert(
            broker_keys::LOG_DIRS.name().to_owned(),
            dir.display().to_string(),
        );
    }

    /// Names the directories that are not used, and a log directory without a volume.
    fn note_volumes(&self, dir: &Path, others: &[PathBuf], notes: &mut Vec<String>) {
        let shown = dir.display();
        for other in others.iter().filter(|it| !dir.starts_with(it)) {
            let advice = if holds_data(other) {
                "it holds data that this node does not serve"
            } else {
                "to use it, mount a volume there, stop the node, move the data and set log.dirs"
            };
            notes.push(format!(
                "{} is not used, because the log directory is {shown}; {advice}",
                other.display()
            ));
        }
        if self.mounts.is_ok() && !self.has_volume(&super::absolute(dir), "/") {
            notes.push(format!(
                "{shown} is not on a volume, so removing the container deletes all records; mount one there"
            ));
        }
    }

    /// Returns whether one of Bitnami's configuration directories has the entry.
    pub(super) fn has_bitnami_entry(&self, name: &str) -> bool {
        bitnami_dirs().iter().any(|dir| may_exist(&dir.join(name)))
    }
}

/// A generated file on a volume may be another container's, with any retention. Neither Confluent's image nor our earlier ones apply it.
fn skip_stale_file(
    path: &Path,
    settings: &OverrideMap,
    problems: &mut Problems,
    notes: &mut Vec<String>,
) {
    let note = format!(
        "{} is mounted, and therefore not read; remove it, or name it with --config",
        path.display()
    );
    let is_harmless = read_properties(path, &mut Vec::new()).is_ok_and(|file| {
        let mut lost = file
            .iter()
            .filter(|(name, _)| !settings.contains_key(*name));
        !lost.any(|(name, value)| misspelt::wants_security(name, value, &file))
    });
    if is_harmless {
        notes.push(note);
    } else {
        problems.add(format!("{note}. It asks for security, or is unreadable"));
    }
}

fn bitnami_dirs() -> [PathBuf; 2] {
    let mounted = env::var_os("KAFKA_MOUNTED_CONF_DIR").filter(|dir| !dir.is_empty());
    [
        mounted.map_or_else(|| "/bitnami/kafka/config".into(), PathBuf::from),
        "/opt/bitnami/kafka/config".into(),
    ]
}

fn config_files() -> Vec<PathBuf> {
    let fixed = [
        SHARED_FILE,
        "/etc/kafka/docker/server.properties",
        GENERATED_FILE,
    ]
    .map(PathBuf::from);
    let bitnami = bitnami_dirs().map(|dir| dir.join("server.properties"));
    let mut files = distinct(fixed.into_iter().chain(bitnami).filter(|it| may_exist(it)));
    // Every path below a directory that this user cannot enter may exist; one is enough to report that.
    if let Some(hidden) = files.iter().find(|it| it.symlink_metadata().is_err()) {
        files = vec![hidden.clone()];
    }
    files
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn may_exist(path: &Path) -> bool {
    !path.symlink_metadata().is_err_and(|it| is_absent(&it))
}

/// Returns whether `dir` has such an entry, or cannot be listed.
fn may_hold(dir: &Path, is_wanted: impl Fn(&str) -> bool) -> bool {
    match fs::read_dir(dir) {
        Ok(mut entries) => {
            entries.any(|it| it.map_or(true, |it| is_wanted(&it.file_name().to_string_lossy())))
        }
        Err(error) => !is_absent(&error),
    }
}

/// Kafka's data counts too, as do partitions without an identity: the node must reject those, not start empty elsewhere.
fn holds_data(dir: &Path) -> bool {
    may_hold(dir, |name| {
        let partition = name.rsplit_once('-').map(|(_, index)| index.parse::<u32>());
        name.starts_with("meta.properties") || name == DATA_DIR || matches!(partition, Some(Ok(_)))
    })
}

fn distinct(paths: impl Iterator<Item = PathBuf>) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = paths.collect();
    paths.sort();
    paths.dedup();
    paths
}

fn listed(paths: &[PathBuf]) -> String {
    let shown: Vec<String> = paths.iter().map(|it| it.display().to_string()).collect();
    shown.join(" and ")
}
