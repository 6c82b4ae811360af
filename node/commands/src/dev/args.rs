//! The options of `seedlog dev`.

use std::net::SocketAddr;

use seedlog_server::{config::split_host_port, faults::http::loopback_address};

/// Options of `seedlog dev`.
#[derive(Debug, clap::Args)]
pub struct DevArgs {
    /// The number of brokers in this process; with 3 or more, topics default to 3 replicas and min.insync.replicas=2
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=BROKERS_MAX))]
    pub(super) brokers: u16,
    /// The listen address; port 0 picks free ports. Further brokers, then the controllers, use the following ports
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9092", value_parser = listen_address)]
    pub(super) listen: String,
    /// The address that clients are given, if they reach the broker by another name or a forwarded port; further brokers use the following ports
    #[arg(long, value_name = "HOST[:PORT]", value_parser = advertised_address)]
    pub(super) advertise: Option<String>,
    /// Serve metrics, health checks and a status page on this address; further brokers use the following ports
    #[arg(long, value_name = "HOST:PORT", value_parser = listen_address)]
    pub(super) http: Option<String>,
    /// Serve a schema registry on this address, and print `schema-registry url=URL`; further brokers use the following ports
    #[arg(long, value_name = "HOST:PORT", value_parser = listen_address)]
    pub(super) schema_registry: Option<String>,
    /// Serve an HTTP API that injects faults on this loopback address
    #[arg(long, value_name = "HOST:PORT", value_parser = loopback_address)]
    pub(super) faults: Option<SocketAddr>,
    /// Record each broker's inputs in this directory, for `seedlog replay`
    #[arg(long, value_name = "DIR")]
    pub(super) record: Option<String>,
    /// The data directory; delete it to start empty
    #[arg(long, value_name = "DIR", default_value = "seedlog-data", value_parser = data_directory)]
    pub(super) data: String,
    /// Enable tiered storage, with short intervals and an object store in the data directory
    #[arg(long)]
    pub(super) tiered: bool,
    /// A broker setting; repeatable
    #[arg(long = "override", value_name = "NAME=VALUE", value_parser = super::setting)]
    pub(super) overrides: Vec<(String, String)>,
    /// Shut down when standard input closes, so that the brokers do not outlive a parent process that holds a pipe to it
    #[arg(long)]
    pub(super) stop_on_stdin_close: bool,
}

const BROKERS_MAX: i64 = 32;

fn listen_address(text: &str) -> Result<String, &'static str> {
    match split_host_port(text) {
        Some(_) => Ok(text.to_owned()),
        None => {
            Err("expected HOST:PORT, for example 127.0.0.1:9092, or 127.0.0.1:0 for any free port")
        }
    }
}

/// Completes `HOST[:PORT]`. Port 0 advertises the bound port.
fn advertised_address(text: &str) -> Result<String, &'static str> {
    let is_host = |host: &str| !host.is_empty() && !host.contains([',', '/', ' ']);
    [text.to_owned(), format!("{text}:0")]
        .into_iter()
        .find(|address| split_host_port(address).is_some_and(|(host, _)| is_host(host)))
        .ok_or("expected HOST or HOST:PORT, for example localhost:19092 or [::1]")
}

/// Checks that a path is a valid value of `log.dirs`.
fn data_directory(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    if text.is_empty() || text.contains(',') {
        return Err("expected one directory, without a comma (the separator in log.dirs)");
    }
    Ok(text.to_owned())
}
