//! Reaches a link's source from the command line.

use std::path::PathBuf;

use seedlog_core::config::OverrideMap;
use seedlog_net::settings_file::read_client_properties;

use super::failure;
use crate::{
    acl::SourceAcls,
    bootstrap::{Bootstrap, CommandError},
};

#[derive(Debug, clap::Args)]
pub struct SourceArgs {
    /// A properties file with the source's bootstrap.servers and a login, for a source that needs one
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
}

impl SourceArgs {
    /// Without a file, the source is at `plaintext`. A login goes only to the servers of its own file.
    pub(super) fn bootstrap(
        &self,
        here: &Bootstrap,
        plaintext: &str,
    ) -> Result<Bootstrap, CommandError> {
        let (mut properties, mut servers) = (OverrideMap::new(), plaintext.to_owned());
        if let Some(path) = &self.source_config {
            properties = read_client_properties(path).map_err(failure)?;
            servers = properties.remove("bootstrap.servers").unwrap_or_default();
        }
        if servers.is_empty() {
            return Err(failure(
                "--source-config must name a file with the source's bootstrap.servers",
            ));
        }
        here.for_other(&servers, properties).map_err(failure)
    }
}

pub(super) async fn acls(source: &Bootstrap) -> Result<SourceAcls, CommandError> {
    SourceAcls::read(source).await.map_err(|error| {
        let error = source_error(error);
        failure(format_args!("cannot read the source's ACLs: {error}"))
    })
}

/// The usual remedies name the flags of this cluster.
pub(super) fn source_error(error: CommandError) -> CommandError {
    let CommandError::Unreachable { servers, last, .. } = error else {
        return error;
    };
    let cause = last.map(|error| format!(" ({error})")).unwrap_or_default();
    failure(format_args!(
        "the source does not respond at {servers}{cause}; --source-config gives another address or a login"
    ))
}
