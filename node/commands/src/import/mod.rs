//! `seedlog import`, and the same import as the first step of `seedlog start`.

mod directory;

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use seedlog_core::{
    config::{StaticConfig, broker_keys},
    import::{DATA_DIR, Import, ImportError, KafkaFiles, Target, is_kafka_directory, size},
    logdir::files::META_PROPERTIES,
    protocol::Listener,
    storage::FaultKind,
};
use seedlog_server::{Clock, config::NodeConfig, files::DirLock, sys};

use self::directory::Directory;
use crate::{
    output::{escaped, print, print_error, print_note},
    start::{self, StartArgs},
};

const SETTING: &str = broker_keys::SEEDLOG_IMPORT_KAFKA.name();
const KAFKA_IS_RUNNING: &str = "Kafka is running; stop it";
const METADATA_LOG: &str = "__cluster_metadata-0";
/// How far a mistaken `log.dirs` is from the right one, as `/bitnami` is from `/bitnami/kafka/data`.
const NEARBY_LEVELS: u32 = 2;

/// Options of `seedlog import`.
#[derive(Debug, clap::Args)]
pub struct ImportArgs {
    #[command(flatten)]
    node: StartArgs,
    /// Report the sizes, the space needed and what would differ, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Go on despite these differences from Kafka; sets seedlog.import.allow
    #[arg(
        long,
        value_name = "KINDS",
        value_delimiter = ',',
        conflicts_with = "remove_kafka"
    )]
    #[arg(value_parser = ["missing-records", "changed-acls", "no-streams-groups"])]
    allow: Vec<String>,
    /// End the records whose transaction is unknown this way; sets seedlog.import.unresolved.transactions
    #[arg(long, value_name = "OUTCOME", value_parser = ["commit", "abort"], conflicts_with = "remove_kafka")]
    unresolved_transactions: Option<String>,
    /// After an import, delete Kafka's files; the node must be stopped
    #[arg(long)]
    remove_kafka: bool,
    /// With --remove-kafka: delete them even if Kafka has run on them since the import
    #[arg(long, requires = "remove_kafka")]
    accept_data_loss: bool,
}

impl ImportArgs {
    /// Returns the node's options, with the settings that the flags stand for.
    fn node(&self) -> StartArgs {
        let (allow, unresolved) = (
            broker_keys::SEEDLOG_IMPORT_ALLOW.name(),
            broker_keys::SEEDLOG_IMPORT_UNRESOLVED_TRANSACTIONS.name(),
        );
        let allow = (!self.allow.is_empty()).then(|| format!("{allow}={}", self.allow.join(",")));
        let outcome =
            (self.unresolved_transactions.as_ref()).map(|it| format!("{unresolved}={it}"));
        self.node.with_override(allow).with_override(outcome)
    }
}

/// The reasons why a directory cannot be imported or used.
pub(crate) struct Failure {
    heading: String,
    reasons: Vec<String>,
}

impl Failure {
    pub(crate) fn print(&self) -> ExitCode {
        match &self.reasons[..] {
            [only] => print_error(format_args!("{}: {only}", self.heading)),
            several => {
                print_error(format_args!("{}:", self.heading));
                several
                    .iter()
                    .for_each(|it| print_note(format_args!("  {it}")));
            }
        }
        ExitCode::FAILURE
    }
}

/// The directory that a node's settings name, which is Kafka's or may be.
struct Site<'a> {
    config: &'a NodeConfig,
    directory: Directory,
    is_imported: bool,
    /// What is being attempted, for errors.
    verb: &'static str,
    print: fn(&str),
}

pub fn run(args: &ImportArgs) -> ExitCode {
    let config = match start::load(&args.node()) {
        Ok(config) => config,
        Err(error) => return start::config_error(error),
    };
    // A closed standard output must not interrupt an import.
    let mut site = Site::new(&config, |line| drop(print(line)));
    let result = if args.remove_kafka {
        site.remove_kafka(args)
    } else if site.is_imported {
        site.describe()
    } else {
        site.import(args.dry_run)
    };
    result.map_or_else(|failure| failure.print(), |()| ExitCode::SUCCESS)
}

/// Imports the log directory if the settings say so. Returns the size of Kafka's files, if they lie beside an import.
pub(crate) fn before_start(config: &NodeConfig) -> Result<Option<u64>, Failure> {
    let mut site = Site::new(
        config,
        |line| tracing::info!(target: "seedlog::cli::import", "{}", escaped(line)),
    );
    if !site.is_imported {
        let is_wanted = site.settings().get(broker_keys::SEEDLOG_IMPORT_KAFKA) == Some(true);
        match (belongs_to_kafka(site.directory.root()), is_wanted) {
            (true, true) => site.import(false)?,
            (true, false) => {
                site.verb = "use";
                return Err(site.failure(format!(
                    "it is Apache Kafka's; to import it, set {SETTING}=true (KAFKA_SEEDLOG_IMPORT_KAFKA), or else set log.dirs to an \
                     empty directory"
                )));
            }
            (false, true) => return site.check_is_new().map(|()| None),
            (false, false) => return Ok(None),
        }
    }
    site.check_imported()
}

/// Like [`before_start`], for a node that imports nothing.
pub(crate) fn check_imported(config: &NodeConfig) -> Result<Option<u64>, Failure> {
    let mut site = Site::new(config, |_| {});
    match site.is_imported {
        true => site.check_imported(),
        false => Ok(None),
    }
}

/// Returns whether a directory is one on which Kafka has run.
pub(crate) fn belongs_to_kafka(dir: &Path) -> bool {
    // Whoever uses the directory next reports that it is unreadable.
    is_kafka_directory(&mut Directory::new(dir, |_| {}), "").unwrap_or(false)
}

/// Returns a directory of Kafka's at most `depth` levels below `dir`.
fn find_below(dir: &Path, depth: u32) -> Option<PathBuf> {
    let entries = fs::read_dir(dir).ok().filter(|_| depth > 0)?.flatten();
    let mut directories = entries.map(|it| it.path()).filter(|it| it.is_dir());
    directories.find_map(|it| match belongs_to_kafka(&it) {
        true => Some(it),
        false => find_below(&it, depth - 1),
    })
}

impl<'a> Site<'a> {
    fn new(config: &'a NodeConfig, print: fn(&str)) -> Self {
        let dir = config
            .log_dirs
            .first()
            .map_or_else(|| Path::new(""), PathBuf::as_path);
        let kafkas = dir
            .parent()
            .filter(|_| dir.ends_with(DATA_DIR) && dir.is_dir());
        Self {
            config,
            directory: Directory::new(kafkas.unwrap_or(dir), print),
            is_imported: kafkas.is_some(),
            verb: "import",
            print,
        }
    }

    fn settings(&self) -> StaticConfig {
        StaticConfig::new(self.config.broker_config(&[]).properties).unwrap_or_default()
    }

    fn failure(&self, reason: impl Into<String>) -> Failure {
        Failure {
            heading: format!("cannot {} {}", self.verb, self.directory.root().display()),
            reasons: vec![reason.into()],
        }
    }

    fn explain(&self, error: &ImportError) -> Failure {
        let remedy = match error.storage_fault() {
            Some((path, fault)) if fault.kind == FaultKind::Denied => {
                self.directory.access_remedy(path)
            }
            Some((_, fault)) if fault.kind == FaultKind::NoSpace => {
                "; free some space, and try again".to_owned()
            }
            _ => String::new(),
        };
        let reasons = error.lines().iter().map(|line| format!("{line}{remedy}"));
        Failure {
            reasons: reasons.collect(),
            ..self.failure("")
        }
    }

    fn check_imported(&mut self) -> Result<Option<u64>, Failure> {
        if !self.directory.root().join(META_PROPERTIES).exists() {
            // An interrupted removal has left them. They are no reason not to start.
            let files = KafkaFiles::read(&mut self.directory).ok();
            return Ok(files.map(|it| it.bytes()).filter(|bytes| *bytes > 0));
        }
        self.verb = "use";
        self.unchanged_files().map(|files| Some(files.bytes()))
    }

    /// Lets a node go on without Kafka's data, unless that data is close by. It may join a cluster, but the core starts no new one.
    fn check_is_new(&self) -> Result<(), Failure> {
        let root = self.directory.root();
        if root.join(METADATA_LOG).exists() {
            return Ok(());
        }
        self.check_nearby()
    }

    fn check_nearby(&self) -> Result<(), Failure> {
        let root = self.directory.root();
        let above = root.ancestors().skip(1).take(NEARBY_LEVELS as usize);
        let above = above.map(Path::to_owned).find(|it| belongs_to_kafka(it));
        match above.or_else(|| find_below(root, NEARBY_LEVELS)) {
            Some(dir) => Err(self.failure(format!(
                "Kafka's data is in {}; set log.dirs to that",
                dir.display()
            ))),
            None => Ok(()),
        }
    }

    fn import(&mut self, is_dry_run: bool) -> Result<(), Failure> {
        if !is_kafka_directory(&mut self.directory, "").map_err(|it| self.explain(&it))? {
            self.check_nearby()?;
            return Err(self.failure("Kafka has not run on it; set log.dirs as in Kafka"));
        }
        let (config, node_id) = (self.config, self.config.node_id);
        let is_broker = config
            .listeners
            .iter()
            .any(|it| it.kind != Listener::Controller);
        if !is_broker || !matches!(&config.voters[..], [voter] if voter.node_id == node_id) {
            return Err(self.failure(
                "this node is not both the only controller and a broker; move a larger cluster with a cluster link",
            ));
        }
        let is_stopped = self.directory.lock().map_err(|it| self.failure(it))?;
        let writable = self.directory.check_writable("");
        if !is_stopped {
            self.allow_only_dry_run(is_dry_run, KAFKA_IS_RUNNING)?;
        }
        if let Err(obstacle) = &writable {
            self.allow_only_dry_run(is_dry_run, obstacle)?;
        }

        let random = || sys::random().map_err(|error| self.failure(error.to_string()));
        let target = Target {
            node_id,
            settings: self.settings(),
            random: [random()?, random()?],
            now: Clock::start().now().wall,
        };
        let import = Import::survey(&mut self.directory, &target).map_err(|error| {
            let mut failure = self.explain(&error);
            let doubt = "Kafka may have changed its files while they were read; to be sure, stop it and repeat the dry run";
            (failure.reasons).extend((!is_stopped).then(|| doubt.to_owned()));
            failure
        })?;
        import.report().iter().for_each(|line| (self.print)(line));

        if !is_dry_run {
            Import::clear(&mut self.directory).map_err(|it| self.explain(&it))?;
        }
        let needed = import.needed_bytes();
        // A read-only copy says nothing about the space where the import will run.
        let free = self.directory.free_bytes().filter(|_| writable.is_ok());
        if let Some(free) = free.filter(|free| *free < needed) {
            return Err(self.failure(format!(
                "it has {} of free space, and needs {}; free some space",
                size(free),
                size(needed)
            )));
        }
        if is_dry_run {
            (self.print)("Nothing was changed.");
            return Ok(());
        }

        import
            .write(&mut self.directory)
            .map_err(|it| self.explain(&it))?;
        let dir = self.directory.root().join(DATA_DIR);
        (self.print)(&format!(
            "Imported into {}. Kafka's files are unchanged.",
            dir.display()
        ));
        Ok(())
    }

    fn allow_only_dry_run(&self, is_dry_run: bool, obstacle: &str) -> Result<(), Failure> {
        if !is_dry_run {
            return Err(self.failure(obstacle));
        }
        (self.print)(&format!("Note: only a dry run is possible now: {obstacle}"));
        Ok(())
    }

    /// Returns Kafka's files, unless they hold records that the import lacks.
    fn unchanged_files(&mut self) -> Result<KafkaFiles, Failure> {
        let files = KafkaFiles::read(&mut self.directory).map_err(|it| self.explain(&it))?;
        if files
            .have_changed(&mut self.directory)
            .map_err(|it| self.explain(&it))?
        {
            return Err(self.failure(format!(
                "Kafka's files have changed since the import, or {DATA_DIR} is not their import, so Kafka may have records that Seedlog lacks. To keep Seedlog's \
                 data, run `seedlog import --remove-kafka --accept-data-loss`. To use Kafka's instead, move {DATA_DIR} elsewhere and import again; \
                 keep it, since only it has what was written to Seedlog"
            )));
        }
        Ok(files)
    }

    fn describe(&mut self) -> Result<(), Failure> {
        self.verb = "use";
        let dir = self.directory.root().display().to_string();
        let files = match self.unchanged_files()?.bytes() {
            0 => "Kafka's files are removed".to_owned(),
            bytes => format!(
                "Kafka's files hold {}; --remove-kafka deletes them",
                size(bytes)
            ),
        };
        (self.print)(&format!("{dir} is already imported. {files}."));
        Ok(())
    }

    fn remove_kafka(&mut self, args: &ImportArgs) -> Result<(), Failure> {
        self.verb = "remove Kafka's files from";
        let own = self.directory.root().join(DATA_DIR);
        if !self.is_imported
            || ![META_PROPERTIES, METADATA_LOG]
                .iter()
                .all(|it| own.join(it).exists())
        {
            return Err(
                self.failure("it has not been imported, or the import is incomplete, or this user cannot read it")
            );
        }
        if !self.directory.lock().map_err(|it| self.failure(it))? {
            self.allow_only_dry_run(args.dry_run, KAFKA_IS_RUNNING)?;
        }

        // A running node would go on reporting the files.
        let lock = (!args.dry_run).then(|| DirLock::take(&own, &mut Vec::new()));
        let _lock = lock
            .transpose()
            .map_err(|error| self.failure(error.to_string()))?;
        let files = match args.accept_data_loss {
            true => KafkaFiles::read(&mut self.directory).map_err(|it| self.explain(&it))?,
            false => self.unchanged_files()?,
        };

        let only_copy = files.only_copy(&mut self.directory);
        if let Some(name) = only_copy.map_err(|it| self.explain(&it))?
            && !args.accept_data_loss
        {
            return Err(self.failure(format!(
                "{DATA_DIR}/{name} is missing, so Kafka's {name} may be the only copy. To delete it too, add --accept-data-loss"
            )));
        }

        // The first removal ends the way back, so the others must not fail.
        let writable = (files.names().iter().map(String::as_str).chain([""]))
            .try_for_each(|name| self.directory.check_writable(name));
        if let Err(obstacle) = writable {
            self.allow_only_dry_run(args.dry_run, &obstacle)?;
        }

        let bytes = size(files.bytes());
        if args.dry_run {
            (self.print)(&format!("Kafka's files hold {bytes}. Nothing was changed."));
            return Ok(());
        }
        files
            .remove(&mut self.directory)
            .map_err(|it| self.explain(&it))?;
        (self.print)(&format!("Removed Kafka's files, which held {bytes}."));
        Ok(())
    }
}
