//! The crowd's admin clients. Their responses are so large that they take turns in the broker's memory.

use seedlog_core::protocol::messages as m;

use super::{Crowd, TURN_MS, draw_speed};
use crate::{
    random::Stream,
    workload::audit::{
        defaults::TOPIC,
        script::{LinkSpeed, Step, Task, join_all, succeeded},
        text,
    },
};

const VERSION: i16 = 4;
/// A request names the topic this often, which makes a response of over 100 KB.
const DESCRIPTIONS: usize = 64;

/// Describes the topic on several connections at once. One client may never read its response, and one leaves without it.
pub(super) async fn run(crowd: &Crowd, stream: &mut Stream) -> Step {
    let resource = message!(m::DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: text(&crowd.topic),
        configuration_keys: None
    });
    let request = &message!(m::DescribeConfigsRequestData {
        resources: vec![resource; DESCRIPTIONS],
        include_synonyms: true
    });

    let stalled = crowd.io.connect_stalled(crowd.node).await?;
    if stream.one_in(3) {
        stalled.send(VERSION, request);
    }
    let mut tasks: Vec<Task<'_>> = (0..stream.within(3..=7))
        .map(|_| Box::pin(describe(crowd, draw_speed(stream), request)) as Task<'_>)
        .collect();
    tasks.push(Box::pin(leave(crowd, stream.within(1..=500), request)));
    join_all(tasks).await
}

async fn describe(
    crowd: &Crowd,
    speed: LinkSpeed,
    request: &m::DescribeConfigsRequestData,
) -> Step {
    let connection = crowd.connect(speed).await?;
    connection.send(VERSION, request);
    let response = connection.receive_within::<m::DescribeConfigsRequestData>(VERSION, TURN_MS);
    let results = crowd.responded(response.await)?.results;

    results.iter().try_for_each(|it| succeeded(it.error_code))?;
    let described = results.iter().filter(|it| !it.configs.is_empty()).count();
    crowd.expect(
        described == DESCRIPTIONS,
        "a description that has waited for its turn is complete",
        || format!("{described} of {DESCRIPTIONS} descriptions"),
    )
}

/// Closes the connection while the request waits for its turn, or while the response is on its way.
async fn leave(crowd: &Crowd, after_ms: u64, request: &m::DescribeConfigsRequestData) -> Step {
    let connection = crowd.connect(LinkSpeed::Slow).await?;
    connection.send(VERSION, request);
    crowd.io.sleep(after_ms).await;
    Ok(())
}
