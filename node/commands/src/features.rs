//! `seedlog cluster features`, `upgrade` and `downgrade`.

use std::collections::BTreeMap;

use seedlog_core::{
    client::{AdminCall, AdminResult, BrokerFeatures},
    controller::records::METADATA_VERSION,
    ids::NodeId,
    protocol::messages::{UpdateFeaturesRequestData, update_features_request::FeatureUpdateKey},
};

use super::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    json,
    output::{cell, print, print_table},
    session::{Session, check, wire},
};

/// Options of `seedlog cluster features`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Options of `seedlog cluster upgrade`.
#[derive(Debug, clap::Args)]
pub struct UpgradeArgs {
    /// Only check that the controller would accept the upgrade
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
pub struct DowngradeArgs {
    /// The feature, such as group.version
    feature: String,
    /// The new level; 0 disables the feature
    #[arg(value_parser = clap::value_parser!(i16).range(0..))]
    level: i16,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub(crate) async fn downgrade(args: &DowngradeArgs) -> Result<(), CommandError> {
    const SAFE_DOWNGRADE: i8 = 2;
    let update = FeatureUpdateKey::default()
        .with_feature(wire(&args.feature))
        .with_max_version_level(args.level)
        .with_upgrade_type(SAFE_DOWNGRADE);
    let request = UpdateFeaturesRequestData::default().with_feature_updates(vec![update]);
    Session::new(&args.bootstrap)?
        .request(None, &request, |response| {
            check(response.error_code, response.error_message.as_ref())?;
            let mut results = response.results.iter();
            results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })
        .await?;
    Ok(print(format_args!(
        "{} is at level {}.",
        args.feature, args.level
    ))?)
}

pub(crate) async fn describe(
    session: &mut Session<'_>,
) -> Result<BTreeMap<NodeId, BrokerFeatures>, CommandError> {
    match session.call(AdminCall::DescribeFeatures).await? {
        AdminResult::Features(brokers) => Ok(brokers),
        _ => Err(unexpected()),
    }
}

pub(crate) async fn show(args: &ShowArgs) -> Result<(), CommandError> {
    let brokers = describe(&mut Session::new(&args.bootstrap)?).await?;
    if args.json {
        return Ok(json::print(
            brokers.iter().map(json::features).collect::<Vec<_>>(),
        )?);
    }
    let mut rows = Vec::new();
    for (broker, features) in brokers {
        if features.supported.is_empty() {
            rows.push([
                broker.to_string(),
                String::new(),
                String::new(),
                String::new(),
            ]);
        }
        for (name, range) in features.supported {
            let finalized = cell(features.finalized.get(&name));
            rows.push([
                broker.to_string(),
                name,
                format!("{}-{}", range.min, range.max),
                finalized,
            ]);
        }
    }
    Ok(print_table(
        ["BROKER", "FEATURE", "SUPPORTED", "FINALIZED"],
        rows,
    )?)
}

pub(crate) async fn upgrade(args: &UpgradeArgs) -> Result<(), CommandError> {
    let mut session = Session::new(&args.bootstrap)?;
    let brokers = describe(&mut session).await?;
    let newest = brokers.values().max_by_key(|features| features.epoch);
    let finalized = |name: &str| {
        newest
            .and_then(|features| features.finalized.get(name))
            .copied()
            .unwrap_or_default()
    };
    let mut levels: BTreeMap<String, i16> = BTreeMap::new();
    for (broker, features) in &brokers {
        // This also keeps the command from irreversibly upgrading a Kafka cluster.
        if !features.supported.contains_key(METADATA_VERSION) {
            let text = format!(
                "broker {broker} does not report {METADATA_VERSION}; every node must run this Seedlog release first"
            );
            return Err(CommandError::Message(text.into()));
        }
        // The controller rejects a level that some node does not support.
        for (name, range) in &features.supported {
            let level = levels.entry(name.clone()).or_default();
            *level = range.max.max(*level);
        }
    }
    levels.retain(|name, level| *level > finalized(name));
    if levels.is_empty() {
        return Ok(print("All features are at their highest level.")?);
    }
    session
        .call(AdminCall::UpdateFeatures {
            levels: levels.clone(),
            validate_only: args.dry_run,
        })
        .await?;
    let verb = if args.dry_run {
        "Can upgrade"
    } else {
        "Upgraded"
    };
    for (name, level) in levels {
        print(format_args!(
            "{verb} {name} from level {} to {level}.",
            finalized(&name)
        ))?;
    }
    Ok(())
}
