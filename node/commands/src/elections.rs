//! `seedlog cluster elect-leaders` and `seedlog cluster unregister`.

use seedlog_core::{
    ids::TopicName,
    protocol::{
        ErrorCode,
        messages::{
            ElectLeadersRequestData, UnregisterBrokerRequestData,
            elect_leaders_request::TopicPartitions,
        },
    },
};

use super::{
    bootstrap::{Bootstrap, CommandError},
    output::{print, print_error},
    session::{Session, check, wire},
};

#[derive(Debug, clap::Args)]
pub struct ElectArgs {
    /// The topic [default: all]
    #[arg(short, long)]
    topic: Option<String>,
    /// A partition of the topic; repeatable [default: all]
    #[arg(short, long = "partition", value_name = "N", requires = "topic")]
    partitions: Vec<i32>,
    /// Give each offline partition a leader from outside the ISR; the records that it lacks are lost
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
pub struct UnregisterArgs {
    /// The broker's node.id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub(crate) async fn elect(args: &ElectArgs) -> Result<(), CommandError> {
    let mut request = ElectLeadersRequestData::default()
        .with_election_type(args.unclean.into())
        .with_topic_partitions(None);
    if let Some(topic) = &args.topic {
        let partitions = args
            .bootstrap
            .partitions(&TopicName::new(topic), &args.partitions)
            .await?;
        let indexes = partitions.iter().map(|it| it.partition).collect();
        request.topic_partitions = Some(vec![
            TopicPartitions::default()
                .with_topic(wire(topic))
                .with_partitions(indexes),
        ]);
    }
    let response = Session::new(&args.bootstrap)?
        .request(None, &request, |it| check(it.error_code, None))
        .await?;
    let (mut elected, mut failed) = (0, 0);
    for topic in &response.replica_election_results {
        for result in &topic.partition_result {
            match check(result.error_code, result.error_message.as_ref()) {
                Ok(()) => elected += 1,
                Err(error) if error.code == ErrorCode::ElectionNotNeeded => {}
                Err(error) => {
                    failed += 1;
                    print_error(format_args!(
                        "{}-{}: {error}",
                        topic.topic, result.partition_id
                    ));
                }
            }
        }
    }
    print(format_args!("Partitions with a new leader: {elected}."))?;
    match failed {
        0 => Ok(()),
        _ => Err(CommandError::Message(
            format!("failed elections: {failed}").into(),
        )),
    }
}

pub(crate) async fn unregister(args: &UnregisterArgs) -> Result<(), CommandError> {
    let request = UnregisterBrokerRequestData::default().with_broker_id(args.id);
    Session::new(&args.bootstrap)?
        .request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })
        .await?;
    Ok(print(format_args!("Broker {} is unregistered.", args.id))?)
}
