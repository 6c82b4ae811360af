//! `seedlog cluster rebalance` and `seedlog cluster decommission`. The controller does the work, so interrupting them stops nothing.

use std::time::Duration;

use seedlog_core::{
    client::{AdminCall, AdminResult},
    ids::NodeId,
    protocol::{
        balancing::{BalanceCommand, BalanceReport},
        health::DiskUse,
    },
    size::size,
};

use super::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    output::{print, print_table},
    session::Session,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
struct Options {
    /// Show the plan and move nothing
    #[arg(long)]
    dry_run: bool,
    /// Exit once the controller has accepted the plan
    #[arg(long)]
    no_wait: bool,
    /// Start no further moves; those in progress finish
    #[arg(long, conflicts_with_all = ["dry_run", "no_wait"])]
    cancel: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Options of `seedlog cluster rebalance`.
#[derive(Debug, clap::Args)]
pub struct RebalanceArgs {
    /// Hand all manually assigned partitions back to the balancer
    #[arg(long, conflicts_with = "cancel")]
    include_manual: bool,
    #[command(flatten)]
    options: Options,
}

/// Options of `seedlog cluster decommission`.
#[derive(Debug, clap::Args)]
pub struct DecommissionArgs {
    /// The broker's node.id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    #[command(flatten)]
    options: Options,
}

pub(crate) async fn rebalance(args: &RebalanceArgs) -> Result<(), CommandError> {
    let (options, include_manual) = (&args.options, args.include_manual);
    let mut session = Session::new(&options.bootstrap)?;
    if options.cancel {
        call(&mut session, BalanceCommand::CancelRebalance).await?;
        return Ok(print("No further moves of the rebalance will start.")?);
    }
    let plan = call(
        &mut session,
        BalanceCommand::Rebalance {
            include_manual,
            dry_run: options.dry_run,
        },
    )
    .await?;
    if plan.manual > 0 && !include_manual {
        print(format_args!(
            "Skipping {} manually assigned partition(s); --include-manual balances them too.",
            plan.manual
        ))?;
    }
    if follow(&mut session, options, &plan).await?.is_some() {
        print("The rebalance has ended.")?;
    }
    Ok(())
}

pub(crate) async fn decommission(args: &DecommissionArgs) -> Result<(), CommandError> {
    let (options, broker) = (&args.options, NodeId(args.id));
    let mut session = Session::new(&options.bootstrap)?;
    if options.cancel {
        call(&mut session, BalanceCommand::CancelDecommission { broker }).await?;
        return Ok(print(format_args!("Broker {broker} accepts replicas."))?);
    }
    let plan = call(
        &mut session,
        BalanceCommand::Decommission {
            broker,
            dry_run: options.dry_run,
        },
    )
    .await?;
    let Some(status) = follow(&mut session, options, &plan).await? else {
        return Ok(());
    };
    if status.draining.contains(&broker) {
        return Ok(print(format_args!(
            "Broker {broker} has no replicas and gets no new ones. It is unregistered once it has stopped and is not a quorum voter."
        ))?);
    }
    if status.registered.contains(&broker) {
        let text =
            format!("the decommission was cancelled; broker {broker} may still have replicas");
        return Err(CommandError::Message(text.into()));
    }
    Ok(print(format_args!("Broker {broker} is unregistered."))?)
}

async fn call(
    session: &mut Session<'_>,
    command: BalanceCommand,
) -> Result<BalanceReport, CommandError> {
    match session.call(AdminCall::Balance(command)).await? {
        AdminResult::Balance(report) => Ok(report),
        _ => Err(unexpected()),
    }
}

/// Prints the plan, then the progress. Returns the final status if it waited for the end.
async fn follow(
    session: &mut Session<'_>,
    options: &Options,
    plan: &BalanceReport,
) -> Result<Option<BalanceReport>, CommandError> {
    if options.dry_run && !plan.moves.is_empty() {
        let ids = |ids: &[NodeId]| {
            ids.iter()
                .map(ToString::to_string)
                .collect::<Vec<String>>()
                .join(",")
        };
        let rows = plan
            .moves
            .iter()
            .map(|it| [it.partition.to_string(), ids(&it.from), ids(&it.to)]);
        print_table(["PARTITION", "FROM", "TO"], rows)?;
        if plan.queued > plan.moves.len() {
            print(format_args!("Only {} moves are listed.", plan.moves.len()))?;
        }
    }
    if options.dry_run && !plan.disks_after.is_empty() {
        let shown =
            |disk: &DiskUse| format!("{} ({:.0} %)", size(disk.replica_bytes), disk.percent());
        let disks = plan.disks_before.iter().zip(&plan.disks_after);
        let rows = disks.map(|((broker, before), (_, after))| {
            [broker.to_string(), shown(before), shown(after)]
        });
        print_table(["BROKER", "BEFORE", "AFTER"], rows)?;
    }
    print(format_args!(
        "Plan: {} partition(s) to change, {} already moving.",
        plan.queued, plan.in_progress
    ))?;
    if let Some(obstacle) = &plan.obstacle {
        print(format_args!("The plan may change: {obstacle}."))?;
    }
    if options.dry_run || options.no_wait {
        return Ok(None);
    }
    let mut last = String::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = call(session, BalanceCommand::Status).await?;
        if status.is_done {
            return Ok(Some(status));
        }
        let obstacle = status
            .obstacle
            .map(|text| format!("; {text}"))
            .unwrap_or_default();
        let line = format!(
            "{} moving, {} queued{obstacle}",
            status.in_progress, status.queued
        );
        if line != last {
            print(&line)?;
            last = line;
        }
    }
}
