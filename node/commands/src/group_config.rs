//! `seedlog config --group`.

use seedlog_core::client::ConfigChange;

use super::{
    bootstrap::{Bootstrap, CommandError},
    listing::{Listing, print_listing},
    output::print,
    raw_config::Resource,
    session::Session,
};

const GROUP_RESOURCE: i8 = 32;
const GROUP_SOURCE: i8 = 8;

pub(crate) async fn alter(
    bootstrap: &Bootstrap,
    group: &str,
    changes: Vec<(String, ConfigChange)>,
) -> Result<(), CommandError> {
    resource(group)
        .alter(&mut Session::new(bootstrap)?, changes)
        .await?;
    Ok(print(format_args!(
        "Altered the configs of group {group}."
    ))?)
}

pub(crate) async fn list(listing: &Listing, group: &str, all: bool) -> Result<(), CommandError> {
    let configs = resource(group)
        .describe(&mut Session::new(&listing.bootstrap)?)
        .await?;
    let rows = configs.into_iter().filter_map(|it| {
        let source = if it.config_source == GROUP_SOURCE {
            "group"
        } else {
            all.then_some("default")?
        };
        Some([
            it.name.as_str().into(),
            source.into(),
            it.value.as_ref().map(ToString::to_string).into(),
        ])
    });
    print_listing(listing, ["name", "source", "value"], rows)
}

fn resource(group: &str) -> Resource {
    Resource {
        resource_type: GROUP_RESOURCE,
        name: group.to_owned(),
        broker: None,
    }
}
