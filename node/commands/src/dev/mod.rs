//! `seedlog dev`: a broker, or a cluster in one process, for development.

mod args;
mod multi_node;

use std::{io, path::Path, process::ExitCode, thread, time::Duration};

use rustix::process::{Signal, getpid, kill_process};
use seedlog_server::{
    config::{NodeConfig, SettingsError, split_host_port},
    embedded::RESERVED,
    faults::SchemaPorts,
    files::private,
    node,
};

pub use self::args::DevArgs;
use super::{
    output::print_note,
    start::{config_error, run_node, without_environment},
};

/// How long a clean shutdown may take once standard input has closed. A broker that the others have left without a quorum
/// first waits up to 15 s to hand over its leaderships.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// The directory of `--tiered`. A single broker has it in its log directory, where no partition has such a name.
const STORE: &str = "remote";

/// Reads `--override`.
pub(crate) fn setting(text: &str) -> Result<(String, String), String> {
    let (name, value) = super::topic::setting(text)?;
    if RESERVED.contains(&name.as_str()) {
        return Err(format!(
            "`seedlog dev` chooses {name} itself; see its other options, or use `seedlog start`"
        ));
    }
    Ok((name, value))
}

pub fn run(args: &DevArgs) -> ExitCode {
    if let Err(problem) = multi_node::check_data_dir(&args.data, args.brokers) {
        return config_error(problem);
    }
    if args.tiered
        && let Err(error) = private::create_dir_all(&Path::new(&args.data).join(STORE))
    {
        return config_error(format!("cannot create {}/{STORE}: {error}", args.data));
    }
    let first = args.schema_registry.as_ref();
    if first.is_some()
        && args
            .overrides
            .iter()
            .any(|it| it.0 == SchemaPorts::PROPERTY)
    {
        return config_error("--schema-registry conflicts with an --override of its listener");
    }
    let ports = match first
        .map(|it| SchemaPorts::choose(it, args.brokers))
        .transpose()
    {
        Ok(ports) => ports.unwrap_or_default(),
        Err(error) => return config_error(format!("--schema-registry: {error}")),
    };
    if let Some(url) = ports.url() {
        node::print(&format!("schema-registry url={url}\n"));
    }
    if args.stop_on_stdin_close {
        thread::spawn(stop_on_stdin_close);
    }
    if args.brokers > 1 || args.faults.is_some() {
        return multi_node::run(args, &ports);
    }
    match config(args, &ports) {
        Ok(config) => run_node(&config),
        Err(error) => config_error(error),
    }
}

/// Shuts down as on SIGTERM. The parent that could force a slow shutdown may be gone, so this forces it.
fn stop_on_stdin_close() {
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    print_note("standard input closed: shutting down");
    for signal in [Signal::TERM, Signal::TERM, Signal::KILL] {
        let _ = kill_process(getpid(), signal);
        thread::sleep(SHUTDOWN_TIMEOUT);
    }
}

fn config(args: &DevArgs, ports: &SchemaPorts) -> Result<NodeConfig, SettingsError> {
    let settings = [
        ("seedlog.features.auto.upgrade.enable", "true".to_owned()),
        ("listeners", format!("PLAINTEXT://{}", args.listen)),
        ("group.initial.rebalance.delay.ms", "0".to_owned()),
        ("log.dirs", args.data.clone()),
    ];
    with_addresses(args, ports, 0, settings.into())
}

fn tiered_settings(data: &str) -> [(&'static str, String); 5] {
    let store = Path::new(data).join(STORE);
    let store = std::path::absolute(&store).unwrap_or(store);
    [
        ("remote.log.storage.system.enable", "true".to_owned()),
        (
            "seedlog.remote.storage.url",
            format!("file://{}", store.display()),
        ),
        ("remote.log.manager.task.interval.ms", "1000".to_owned()),
        ("log.retention.check.interval.ms", "1000".to_owned()),
        ("seedlog.remote.upload.max.wait.ms", "10000".to_owned()),
    ]
}

/// Adds `--advertise`, `--http`, `--schema-registry`, `--record`, `--tiered` and `--override` to the settings of the broker at `index`.
fn with_addresses(
    args: &DevArgs,
    ports: &SchemaPorts,
    index: u16,
    mut settings: Vec<(&str, String)>,
) -> Result<NodeConfig, SettingsError> {
    let own = |first: &Option<String>| match split_host_port(first.as_ref()?)? {
        (host, 0) => Some(format!("{host}:0")),
        (host, port) => Some(format!("{host}:{}", u32::from(port) + u32::from(index))),
    };
    let schema_address = ports.addresses().get(usize::from(index));
    settings.extend(schema_address.map(|it| (SchemaPorts::PROPERTY, it.to_string())));
    settings.extend(own(&args.http).map(|address| ("seedlog.http.listener", address)));
    settings.extend(
        args.record
            .clone()
            .map(|directory| ("seedlog.record.dir", directory)),
    );
    if args.tiered {
        settings.extend(tiered_settings(&args.data));
    }
    if let Some(address) = own(&args.advertise) {
        // The advertised address need not be reachable from here, so brokers get a listener of their own.
        const INTERNAL: &str = "INTERNAL://127.0.0.1:0";
        for (_, listeners) in settings.iter_mut().filter(|(name, _)| *name == "listeners") {
            *listeners = format!("{listeners},{INTERNAL}");
        }
        let protocols = "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT";
        settings.extend([
            (
                "advertised.listeners",
                format!("PLAINTEXT://{address},{INTERNAL}"),
            ),
            ("listener.security.protocol.map", protocols.to_owned()),
            ("inter.broker.listener.name", "INTERNAL".to_owned()),
        ]);
    }
    let settings = settings
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value));
    NodeConfig::from_settings(settings.chain(args.overrides.clone())).map(without_environment)
}
