//! `seedlog schema`: list, show, register and check schemas.

mod records;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Subcommand;
use seedlog_schema::Schema;
use seedlog_server::{
    client::schemas::{Definition, Reference, RegistryClient},
    config::read_text,
};
use serde_json::Value;

pub(crate) use self::records::Decoder;
pub use self::records::Encoder;
use super::{
    bootstrap::{Bootstrap, CommandError},
    json,
    output::print,
};

pub const URL_VARIABLE: &str = "SCHEMA_REGISTRY_URL";
/// `seedlog test` sets it for each command of a run.
pub const TEST_DIR_VARIABLE: &str = "SEEDLOG_TEST_DIR";
const DEFAULT_URL: &str = "http://localhost:8081";

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List the subjects, or the versions of one
    List {
        /// List this subject's versions
        subject: Option<String>,
        #[command(flatten)]
        options: Options,
    },
    /// Print a schema
    Show(ShowArgs),
    /// Register a schema under a subject, and print its id
    #[command(after_help = "Examples:
  seedlog schema register orders-value order.avsc
  seedlog schema register orders-value order.proto --reference money.proto=money:1")]
    Register(Candidate),
    /// Check a schema against a subject; prints the reasons and exits with status 1 if it is incompatible
    Check {
        #[command(flatten)]
        candidate: Candidate,
        /// Check against this version [default: those of the subject's compatibility level]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        version: Option<i32>,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct RegistryArgs {
    #[arg(help = "The schema registry, as comma-separated URLs [default: http://localhost:8081]")]
    #[arg(long, value_name = "URL", env = URL_VARIABLE, hide_env_values = true)]
    schema_registry: Option<String>,
}

impl RegistryArgs {
    pub(crate) fn client(&self, bootstrap: &Bootstrap) -> Result<RegistryClient, CommandError> {
        let settings = bootstrap.registry_settings();
        // An empty variable counts as unset.
        let urls = self.schema_registry.as_deref().filter(|it| !it.is_empty());
        let urls = urls.or_else(|| settings.url());
        // The registry at the default address is not the run's, and may be in real use.
        if urls.is_none() && std::env::var_os(TEST_DIR_VARIABLE).is_some() {
            return Err(CommandError::Message(
                "this run of `seedlog test` has no schema registry; pass --schema-registry to `seedlog test`".into(),
            ));
        }

        let urls = urls.unwrap_or(DEFAULT_URL);
        let timeout = Duration::from_millis(bootstrap.effective_timeout_ms());
        Ok(RegistryClient::new(urls, &settings, timeout)?)
    }
}

// Scripts and the language packages pass --bootstrap-server to every client command.
#[derive(Debug, clap::Args)]
#[command(mut_arg("bootstrap_server", |unused| unused.hide(true)))]
pub struct Options {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Options {
    fn client(&self) -> Result<RegistryClient, CommandError> {
        self.registry.client(&self.bootstrap)
    }

    fn print(&self, document: Value, lines: &[String]) -> Result<(), CommandError> {
        if self.json {
            return Ok(json::print(document)?);
        }
        Ok(lines.iter().try_for_each(print)?)
    }
}

#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// The subject
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// The subject's version [default: the latest]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,
    /// The schema's id, in place of a subject
    #[arg(long, value_name = "N", conflicts_with_all = ["subject", "version"])]
    id: Option<i32>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
pub struct Candidate {
    /// The subject; serializers use TOPIC-value and TOPIC-key by default
    subject: String,
    /// The schema
    file: PathBuf,
    /// The schema's type [default: by the extension .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE", ignore_case = true, value_parser = Schema::TYPES)]
    schema_type: Option<String>,
    /// The registered schema that a type name, an import or a $ref stands for; repeatable
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    references: Vec<Reference>,
    #[command(flatten)]
    options: Options,
}

impl Candidate {
    fn definition(&self) -> Result<Definition, CommandError> {
        Ok(Definition {
            references: self.references.clone(),
            ..read(&self.file, self.schema_type.as_deref())?
        })
    }
}

fn reference(text: &str) -> Result<Reference, &'static str> {
    let parsed = text.split_once('=').and_then(|(name, target)| {
        let (subject, version) = target.rsplit_once(':')?;
        Some(Reference {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version: version.parse().ok()?,
        })
    });
    parsed.ok_or("expected NAME=SUBJECT:VERSION, for example money.proto=money:1")
}

fn read(file: &Path, schema_type: Option<&str>) -> Result<Definition, CommandError> {
    let shown = file.display();
    let text = read_text(file).map_err(|error| failure(format!("cannot read {shown}: {error}")))?;
    if text.trim().is_empty() {
        return Err(failure(format!("{shown} is empty")));
    }
    // Only LF ends a `//` comment, which would otherwise swallow the rest of a file whose lines end in CR.
    let text = if text.contains('\n') {
        text
    } else {
        text.replace('\r', "\n")
    };

    let extension = file
        .extension()
        .map(|it| it.to_string_lossy().to_lowercase());
    let schema_type = match (schema_type, extension.as_deref()) {
        (Some(given), _) => given,
        (None, Some("avsc" | "avro")) => "AVRO",
        (None, Some("proto")) => "PROTOBUF",
        (None, Some("json")) => "JSON",
        _ => {
            return Err(failure(format!(
                "the type of {shown} is unknown: name it .avsc, .proto or .json, or use `seedlog schema` with --type"
            )));
        }
    };
    Ok(Definition {
        schema_type: schema_type.to_ascii_uppercase(),
        text,
        references: Vec::new(),
    })
}

fn failure(text: String) -> CommandError {
    CommandError::Message(text.into())
}

pub fn run(command: &SchemaCommand) -> Result<(), CommandError> {
    match command {
        SchemaCommand::List { subject, options } => list(subject.as_deref(), options),
        SchemaCommand::Show(args) => show(args),
        SchemaCommand::Register(candidate) => register(candidate),
        SchemaCommand::Check { candidate, version } => check(candidate, *version),
    }
}

fn list(subject: Option<&str>, options: &Options) -> Result<(), CommandError> {
    let client = options.client()?;
    if let Some(subject) = subject {
        let versions = client.versions(subject)?;
        let rows = versions
            .iter()
            .map(|it| serde_json::json!({ "subject": subject, "version": it }));
        return options.print(
            rows.collect(),
            &Vec::from_iter(versions.iter().map(i32::to_string)),
        );
    }
    let mut subjects = client.subjects()?;
    subjects.sort();
    let rows = subjects
        .iter()
        .map(|it| serde_json::json!({ "subject": it }));
    options.print(rows.collect(), &subjects)
}

fn show(args: &ShowArgs) -> Result<(), CommandError> {
    let client = args.options.client()?;
    let (id, version, definition) = if let Some(subject) = &args.subject {
        let version = client.version(subject, args.version)?;
        (version.id, Some(version.number), version.definition)
    } else {
        let id = args.id.expect("clap requires a subject or an id");
        let definition = client
            .by_id(id)?
            .ok_or_else(|| failure(format!("no schema has the id {id}")))?;
        (id, None, definition)
    };
    let document = serde_json::json!({
        "subject": args.subject,
        "version": version,
        "id": id,
        "type": definition.schema_type,
        "references": definition.references_json(),
        "schema": definition.text,
    });
    args.options.print(
        document,
        &Vec::from_iter(definition.text.lines().map(str::to_owned)),
    )
}

fn register(candidate: &Candidate) -> Result<(), CommandError> {
    let Candidate {
        subject, options, ..
    } = candidate;
    let id = options
        .client()?
        .register(subject, &candidate.definition()?)?;
    options.print(
        serde_json::json!({ "subject": subject, "id": id }),
        &[format!("Registered schema {id} under {subject}.")],
    )
}

fn check(candidate: &Candidate, version: Option<i32>) -> Result<(), CommandError> {
    let Candidate {
        subject, options, ..
    } = candidate;
    let (is_compatible, reasons) =
        options
            .client()?
            .check(subject, version, &candidate.definition()?)?;
    let document = serde_json::json!({ "compatible": is_compatible, "reasons": reasons });
    if is_compatible {
        return options.print(document, &[format!("Compatible with {subject}.")]);
    }
    options.print(document, &reasons)?;
    Err(failure(format!(
        "the schema is incompatible with {subject}"
    )))
}
