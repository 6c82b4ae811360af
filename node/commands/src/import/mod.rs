//! `seedlog import`, and the same import as the first step of `seedlog start`.

mod directory;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use seedlog_core::{
    config::{StaticConfig, broker_keys},
    import::{
        DATA_DIR, Disk as _, Import, ImportError, KafkaFiles, Target, is_kafka_directory, size,
    },
    protocol::Listener,
    storage::{EntryKind, FaultKind},
};
use seedlog_server::{Clock, config::NodeConfig, files::DirLock, sys};

use self::directory::Directory;
use crate::{
    output::{escaped, print, print_error, print_note},
    start::{self, StartArgs},
};

const SETTING: &str = broker_keys::SEEDLOG_IMPORT_KAFKA.name();
/// The node must still be able to write its metadata and its journal.
const SPARE_BYTES: u64 = 16 << 20;

/// Options of `seedlog import`.
#[derive(Debug, clap::Args)]
pub struct ImportArgs {
    #[command(flatten)]
    node: StartArgs,
    /// Report the sizes, the space needed and what would differ, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// After an import, delete Kafka's files; the node must be stopped
    #[arg(long)]
    remove_kafka: bool,
    /// With --remove-kafka: delete them even if Kafka has run on them since the import
    #[arg(long, requires = "remove_kafka")]
    accept_data_loss: bool,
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
    let config = match start::load(&args.node) {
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
        // The start reports a directory that it cannot read.
        let is_kafkas = is_kafka_directory(&mut site.directory, "").unwrap_or(false);
        match (is_kafkas, is_wanted) {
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
    if !site.directory.root().join("meta.properties").exists() {
        return Ok(None);
    }
    site.verb = "use";
    site.unchanged_files().map(|files| Some(files.bytes()))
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

    /// Lets a node start without Kafka's data, as in a new installation, unless that data is one level down.
    fn check_is_new(&mut self) -> Result<(), Failure> {
        let entries = self.directory.list("").unwrap_or_default();
        if entries.iter().any(|it| it.name == "__cluster_metadata-0") {
            return Ok(());
        }
        self.check_subdirectories()?;
        let dir = escaped(self.directory.root().display());
        tracing::warn!(target: "seedlog::cli::import", "{SETTING} is set, but Kafka has not run on {dir}; starting a new cluster");
        Ok(())
    }

    fn check_subdirectories(&mut self) -> Result<(), Failure> {
        let entries = self.directory.list("").unwrap_or_default();
        for entry in entries.iter().filter(|it| it.kind == EntryKind::Dir) {
            if is_kafka_directory(&mut self.directory, &entry.name).unwrap_or(false) {
                let dir = self.directory.root().join(&entry.name);
                return Err(self.failure(format!(
                    "Kafka's data is in {}; set log.dirs to that",
                    dir.display()
                )));
            }
        }
        Ok(())
    }

    fn import(&mut self, is_dry_run: bool) -> Result<(), Failure> {
        if !is_kafka_directory(&mut self.directory, "").map_err(|it| self.explain(&it))? {
            self.check_subdirectories()?;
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
        self.directory.lock().map_err(|it| self.failure(it))?;

        let random = || sys::random().map_err(|error| self.failure(error.to_string()));
        let target = Target {
            node_id,
            settings: self.settings(),
            random: [random()?, random()?],
            now: Clock::start().now().wall,
        };
        let import =
            Import::survey(&mut self.directory, &target).map_err(|it| self.explain(&it))?;
        import.report().iter().for_each(|line| (self.print)(line));

        if !is_dry_run {
            Import::clear(&mut self.directory).map_err(|it| self.explain(&it))?;
        }
        let needed = import.needed_bytes() + SPARE_BYTES;
        if let Some(free) = self.directory.free_bytes().filter(|free| *free < needed) {
            return Err(self.failure(format!(
                "it has {} of free space, and needs {}; free some space. Large segments take none if this user owns them",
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

    /// Returns Kafka's files, unless they hold records that the import lacks.
    fn unchanged_files(&mut self) -> Result<KafkaFiles, Failure> {
        let files = KafkaFiles::read(&mut self.directory).map_err(|it| self.explain(&it))?;
        if files
            .have_changed(&mut self.directory)
            .map_err(|it| self.explain(&it))?
        {
            return Err(self.failure(format!(
                "Kafka's files have changed since the import, so Kafka may have records that Seedlog lacks. To keep Kafka's, move \
                 {DATA_DIR} elsewhere and import again. To keep Seedlog's, run `seedlog import --remove-kafka --accept-data-loss`"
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
        if !self.is_imported || !own.join("meta.properties").exists() {
            return Err(
                self.failure("it has not been imported, or this user cannot read the import")
            );
        }
        self.directory.lock().map_err(|it| self.failure(it))?;

        // A running node has the shared segments open for reading only, and would go on reporting the files.
        let lock = (!args.dry_run).then(|| DirLock::take(&own, &mut Vec::new()));
        let _lock = lock
            .transpose()
            .map_err(|error| self.failure(error.to_string()))?;
        let files = match args.accept_data_loss {
            true => KafkaFiles::read(&mut self.directory).map_err(|it| self.explain(&it))?,
            false => self.unchanged_files()?,
        };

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
