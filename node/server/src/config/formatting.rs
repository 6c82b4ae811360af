//! The format step, which asks for a new cluster and may give its id, its voters and its first SCRAM users.
//!
//! Each flag becomes a setting, which waits in a file for the start. That file also tells the core that it may bootstrap a cluster.

use std::{
    collections::BTreeSet,
    env, fs,
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, chown},
    path::{Path, PathBuf},
};

use seedlog_core::{
    config::{OverrideMap, broker_keys, parse_properties},
    import::format_step_settings,
    logdir::{
        cluster_id::{self, CHOSEN, FORM},
        files::{BOOTSTRAP_PROPERTIES as FILE, META_PROPERTIES, MetaProperties},
    },
    security::without_passwords,
};

use super::{
    LOG_DIR, ListenerConfig, NodeConfig, Problems, SettingsError, image::Image, items, quorum,
    read_text,
};
use crate::{
    files::{imported::data_dir, private},
    sys,
};

const METADATA_LOG: &str = "__cluster_metadata-0";
/// Where Kafka's own format step leaves its flags. Its releases differ.
const KAFKA_FILES: [&str; 2] = [
    "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
    "bootstrap.checkpoint",
];
const VERSION: &str = "1";
pub(super) const ARGUMENTS: &str = "STORAGE_FORMAT_ARGS";
pub(super) const ID_VARIABLES: [&str; 3] =
    ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

const VOTERS: &str = broker_keys::CONTROLLER_QUORUM_VOTERS.name();
const SERVERS: &str = broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name();
const USERS: &str = broker_keys::SEEDLOG_SCRAM_INITIAL_USERS.name();
const REQUIRED: &str = broker_keys::SEEDLOG_FORMAT_REQUIRED.name();

impl NodeConfig {
    /// Adds the rules of `seedlog start`: the operator names the log directory, and formats it. The image does both by itself.
    ///
    /// # Errors
    /// If `log.dirs` is not set, unless the default directory is in use already.
    pub fn require_format(mut self) -> Result<Self, SettingsError> {
        let names = [broker_keys::LOG_DIRS.name(), broker_keys::LOG_DIR.name()];
        let is_named = names.iter().any(|it| self.properties.contains_key(*it));
        if !is_named && !quorum::has_joined(&self.log_dirs) {
            let mut problems = Problems::default();
            problems.add(format!(
                "log.dirs is not set, and many systems clear its default {LOG_DIR} on reboot; set it to a directory that lasts"
            ));
            return Err(SettingsError::Rejected(problems));
        }

        if Image::current().is_none() {
            let setting = self.properties.entry(REQUIRED.to_owned());
            setting.or_insert_with(|| "true".to_owned());
        }
        Ok(self)
    }

    /// Returns whether this is a controller without a cluster, and if so, whether it is formatted.
    #[must_use]
    pub fn is_formatted_while_new(&self) -> Option<bool> {
        let is_controller = self.listeners.iter().any(ListenerConfig::is_controller);
        let is_new = is_controller && !quorum::has_joined(&self.log_dirs);
        is_new.then(|| self.log_dirs.iter().any(|dir| dir.join(FILE).exists()))
    }

    /// Returns the id that a new cluster would get, unless that is random.
    #[must_use]
    pub fn chosen_cluster_id(&self) -> Option<&str> {
        let chosen = self.properties.get(CHOSEN).map(String::as_str);
        chosen.filter(|it| !it.is_empty())
    }
}

/// The settings that stand for the flags of a format step.
#[derive(Debug, Default)]
pub struct Format {
    settings: OverrideMap,
    notes: Vec<String>,
    /// Stops only a new node, since the flags do not matter to any other.
    problem: Option<String>,
}

impl Format {
    /// Takes `--cluster-id`. An id that cannot be used gets a warning, since earlier releases started with any.
    pub fn set_cluster_id(&mut self, id: &str) {
        if cluster_id::is_valid(id.trim()) {
            self.settings
                .insert(CHOSEN.to_owned(), id.trim().to_owned());
        } else {
            self.notes
                .push(format!("the given cluster id has no effect: {FORM}"));
        }
    }

    /// Takes `--initial-controllers`. Each node generates its own directory id.
    ///
    /// # Errors
    /// If an entry has no directory id.
    pub fn set_controllers(&mut self, list: &str) -> Result<(), String> {
        let voters = items(list).map(|entry| {
            let (voter, _directory_id) = entry.rsplit_once(':')?;
            quorum::read_voter(voter).map(|_| voter)
        });
        let voters: Option<Vec<_>> = voters.collect();
        let voters = voters.ok_or(
            "--initial-controllers: each entry must have the form ID@HOST:PORT:DIRECTORY_ID",
        )?;
        self.settings.insert(VOTERS.to_owned(), voters.join(","));
        Ok(())
    }

    /// Takes `--add-scram`, and keeps no password.
    ///
    /// # Errors
    /// If the entry is malformed. The message does not quote it.
    pub fn add_user(&mut self, entry: &str) -> Result<(), String> {
        let seed = sys::random().map_err(|error| error.to_string())?;
        let entry = without_passwords(entry, seed).map_err(|it| format!("--add-scram: {it}"))?;
        prepend_users(&mut self.settings, &entry);
        Ok(())
    }

    /// Returns the warnings about flags without effect.
    #[must_use]
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the cluster id of a directory that has had the format step, which is empty if none was given.
    #[must_use]
    pub fn stored_cluster_id(dir: &Path) -> Option<String> {
        let mut stored = Self::load(dir).ok()??;
        Some(stored.settings.remove(CHOSEN).unwrap_or_default())
    }

    /// Formats a log directory with these settings. Returns `false`, and changes nothing, if that is formatted or belongs to a cluster.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn store(&self, dir: &Path) -> io::Result<bool> {
        if dir.join(FILE).exists() || quorum::has_joined(&[dir.to_owned()]) {
            return Ok(false);
        }
        let mut text = format!("version={VERSION}\n");
        for (name, value) in &self.settings {
            let line = format!("{name}={value}").replace('\\', r"\\");
            text += &(line.replace('\n', r"\n").replace('\r', r"\r") + "\n");
        }
        let created = Vec::from_iter(dir.ancestors().take_while(|it| !it.exists()));
        private::create_dir_all(dir)?;
        for new in created.into_iter().rev() {
            inherit_owner(new);
            // The node finds these directories, and so does not make them durable itself.
            if let Some(parent) = new.parent() {
                fs::File::open(parent)?.sync_all()?;
            }
        }
        let temporary = dir.join(format!("{FILE}.tmp"));
        let mut file = private::create_file(&temporary)?;
        file.write_all(text.as_bytes())?;
        inherit_owner(&temporary);
        file.sync_all()?;
        fs::rename(temporary, dir.join(FILE))?;
        fs::File::open(dir)?.sync_all().map(|()| true)
    }

    fn load(dir: &Path) -> Result<Option<Self>, String> {
        let path = dir.join(FILE);
        // The start reports a log directory that it cannot use.
        if !path.exists() {
            return pending_kafka_file(dir)
                .map(|it| Self::load_kafkas(&it))
                .transpose();
        }
        let text =
            read_text(&path).map_err(|it| format!("cannot read {}: {it}", path.display()))?;
        let properties = parse_properties(&text).into_iter();
        let mut settings: OverrideMap = properties.map(|it| (it.name, it.value)).collect();
        if settings.remove("version").as_deref() != Some(VERSION) {
            return Err(format!(
                "{} does not have version {VERSION}; remove it, and repeat the format step",
                path.display()
            ));
        }
        Ok(Some(Self {
            settings,
            ..Self::default()
        }))
    }

    fn load_kafkas(path: &Path) -> Result<Self, String> {
        let shown = path.display();
        let content = fs::read(path).map_err(|it| format!("cannot read {shown}: {it}"))?;
        let settings = format_step_settings(&content).ok_or_else(|| {
            format!("{shown} is corrupt, or too new; empty the log directory, and run `seedlog format --config FILE`")
        })?;
        Ok(Self {
            settings,
            ..Self::default()
        })
    }

    /// Reads the variables with which Kafka's images run the format step.
    pub(super) fn from_environment() -> Self {
        let mut format = Self::default();
        let mut ids = ID_VARIABLES.iter().filter_map(|name| env::var(name).ok());
        if let Some(id) = ids.find(|it| !it.trim().is_empty()) {
            format.set_cluster_id(&id);
        }
        if let Err(problem) = format.read_arguments(&env::var(ARGUMENTS).unwrap_or_default()) {
            format.problem = Some(format!("{ARGUMENTS}: {problem}"));
        }
        format
    }

    fn read_arguments(&mut self, text: &str) -> Result<(), String> {
        let mut words = unquoted(text.trim()).split_whitespace();
        while let Some(word) = words.next() {
            let (flag, inline) = word
                .split_once('=')
                .map_or((word, None), |it| (it.0, Some(it.1)));
            let mut value = || {
                let next = || words.next().filter(|it| !it.starts_with('-'));
                let value = inline.or_else(next).map(unquoted);
                value.ok_or_else(|| format!("{flag} needs a value"))
            };
            match flag {
                "--cluster-id" | "-t" => self.set_cluster_id(value()?),
                "--initial-controllers" | "-I" => self.set_controllers(value()?)?,
                "--add-scram" | "-S" => self.add_user(value()?)?,
                "--ignore-formatted" | "-g" => {}
                "--config" | "-c" => _ = value()?,
                "--standalone" | "-s" | "--no-initial-controllers" | "-N" => self.note_first_voter(flag),
                "--release-version" | "-r" | "--feature" | "-f" => {
                    value()?;
                    self.notes.push(format!("{ARGUMENTS}: {flag} has no effect; see seedlog.initial.metadata.version"));
                }
                // It may be a part of a password.
                _ => return Err("expected only the flags of kafka-storage format, without blanks in their values".to_owned()),
            }
        }
        Ok(())
    }

    /// Takes `--standalone` or `--no-initial-controllers`. Obeying the first on several nodes would create several clusters.
    pub fn note_first_voter(&mut self, flag: &str) {
        self.notes.push(format!(
            "{flag} has no effect: without a voter list, the bootstrap server that sorts first is the first voter"
        ));
    }

    /// Fills in the settings that are unset: first from the file in the log directory, then from these flags.
    pub(super) fn apply(
        mut self,
        settings: &mut OverrideMap,
        dir: &Path,
        problems: &mut Problems,
        notes: &mut Vec<String>,
    ) {
        if settings
            .get(CHOSEN)
            .is_some_and(|it| !cluster_id::is_valid(it.trim()))
        {
            problems.add(format!("{CHOSEN}: {FORM}"));
        }
        let is_new = !quorum::has_joined(&[dir.to_owned()]) || pending_kafka_file(dir).is_some();
        let stored = Self::load(dir);
        for problem in self.problem.iter().chain(stored.as_ref().err()) {
            match is_new {
                true => problems.add(problem),
                false => notes.push(problem.clone()),
            }
        }
        self.drop_ignored_cluster_id(dir);
        notes.extend(self.notes);
        let mut stored = stored.ok().flatten().unwrap_or_default();
        if !is_new {
            // It lies on the same volume as the cluster's id, so it cannot show that the volume is the wrong one.
            stored.settings.remove(CHOSEN);
        }
        let voters = stored
            .settings
            .get(VOTERS)
            .or_else(|| self.settings.get(VOTERS))
            .cloned();
        // The variable's id goes before the stored one, because every later start compares it with the cluster's.
        let id = self.settings.remove_entry(CHOSEN);
        for (name, value) in id.into_iter().chain(stored.settings).chain(self.settings) {
            let own = settings.get(&name).map(|it| it.trim());
            match own.filter(|it| !it.is_empty()) {
                _ if name == USERS => prepend_users(settings, &value),
                Some(own) if own != value => notes.push(format!(
                    "{name} is {own}, so the format step's {value} has no effect"
                )),
                None if name == CHOSEN => settings.extend([(name, value)]),
                _ => {}
            }
        }
        if let Some(voters) =
            voters.filter(|_| settings.get(VOTERS).is_none_or(|it| it.trim().is_empty()))
        {
            notes.extend(apply_voters(voters, settings, is_new));
        }
    }

    /// Releases before 0.3.0 generated an id whatever the variables said. Such a cluster has no chosen id and no format step, and
    /// a variable that differs does not show that its volume is the wrong one.
    fn drop_ignored_cluster_id(&mut self, dir: &Path) {
        let mut signs = KAFKA_FILES.iter().chain([&FILE]);
        if let Some(own) = identity(dir).and_then(|it| it.cluster_id)
            && cluster_id::reported(&own) == own
            && !signs.any(|it| dir.join(it).exists())
            && let Some(chosen) = self.settings.remove(CHOSEN).filter(|it| *it != own)
        {
            self.notes.push(format!(
                "the cluster id {chosen} has no effect, because this cluster has generated its id {own}; a node with a new disk \
                 does not join until the variable is corrected or removed"
            ));
        }
    }
}

/// Returns the file with the flags of Kafka's own format step, while the metadata log is empty.
fn pending_kafka_file(dir: &Path) -> Option<PathBuf> {
    let dir = data_dir(dir);
    let file = KAFKA_FILES
        .iter()
        .map(|it| dir.join(it))
        .find(|it| it.exists())?;
    let holds_records = |entry: fs::DirEntry| {
        let path = entry.path();
        let is_log = path
            .extension()
            .is_some_and(|it| it == "log" || it == "checkpoint");
        is_log && path != file && entry.metadata().is_ok_and(|it| it.len() > 0)
    };
    let mut entries = fs::read_dir(dir.join(METADATA_LOG))
        .into_iter()
        .flatten()
        .flatten();
    (!entries.any(holds_records)).then_some(file)
}

/// Returns what `meta.properties` says, if it is readable.
#[must_use]
pub fn identity(dir: &Path) -> Option<MetaProperties> {
    MetaProperties::parse(&fs::read(data_dir(dir).join(META_PROPERTIES)).ok()?).ok()
}

/// The voters of the format step elect a new cluster's first leader. Otherwise they only help to find the quorum, since the metadata
/// log may have other voters by now. Returns a warning.
fn apply_voters(list: String, settings: &mut OverrideMap, is_new: bool) -> Option<String> {
    let own = settings
        .get(broker_keys::NODE_ID.name())
        .and_then(|it| it.trim().parse().ok());
    let is_listed = items(&list)
        .filter_map(quorum::read_voter)
        .any(|it| own.is_none_or(|id: i32| it.node_id.0 == id));
    let addresses =
        Vec::from_iter(items(&list).filter_map(|it| Some(it.split_once('@')?.1.to_owned())));
    let servers =
        Vec::from_iter(items(settings.get(SERVERS).map_or("", String::as_str)).map(str::to_owned));
    let is_few = servers.len() <= 1 && addresses.len() > 1;
    if !is_new || !is_listed {
        // A joined node must not take itself for the only voter, and a new one needs somebody to ask.
        let needs_more = if is_new { servers.is_empty() } else { is_few };
        if needs_more {
            let all = BTreeSet::from_iter(servers.into_iter().chain(addresses));
            settings.insert(SERVERS.to_owned(), Vec::from_iter(all).join(","));
        }
        return None;
    }
    // Without a list of its own, that node would bootstrap a second cluster.
    if let Some(first) = servers.iter().min().filter(|it| !addresses.contains(it)) {
        return Some(format!(
            "--initial-controllers has no effect, because it lacks {first}, which sorts first in {SERVERS}"
        ));
    }
    settings.insert(VOTERS.to_owned(), list);
    is_few.then(|| format!("list every controller in {SERVERS}: otherwise a node that is formatted again after losing its disk could bootstrap a second cluster"))
}

/// Start scripts format as root, and then start the node as the directory's owner. No other user may do this, or needs to.
fn inherit_owner(path: &Path) {
    if let Some(parent) = path.parent().and_then(|it| it.metadata().ok()) {
        let _unless_root = chown(path, Some(parent.uid()), Some(parent.gid()));
    }
}

/// A later entry for the same user replaces an earlier one, so those that are already set go last.
fn prepend_users(settings: &mut OverrideMap, entries: &str) {
    let users = settings.entry(USERS.to_owned()).or_default();
    *users = format!("{entries},{users}");
}

/// Compose files keep quotes that were meant for a shell.
pub(super) fn unquoted(text: &str) -> &str {
    let mut inner = ['"', '\'']
        .into_iter()
        .filter_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    inner.next().unwrap_or(text)
}
