//! The life of a SCRAM user: a broker accepts exactly the password of the credential that it describes.

use bytes::Bytes;
use seedlog_core::{
    client::{Address, ClientInput, ClientMachine, ClientOutput},
    ids::ConnectionId,
    protocol::messages::{
        self as m,
        alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
        describe_user_scram_credentials_request::UserName,
    },
    security::{Authenticated, Login},
    time::{Instant, Now, Timestamp},
};

use super::{
    Auditor,
    script::{Connection, Step, equal, only, succeeded},
    text,
};

const SCRAM_SHA_256: i8 = 1;
const CONNECTION: ConnectionId = ConnectionId(1);

/// Password, iterations, and the key that Python's `hashlib.pbkdf2_hmac` derives with the salt `salt`.
const CREDENTIALS: [(&str, i32, [u128; 2]); 2] = [
    (
        "first",
        4096,
        [
            0xb8c28e1de2e82e8afd6519bd3e5f70dc,
            0xd9dd3f73ceffb721b04a7de715ba45f1,
        ],
    ),
    (
        "second",
        4097,
        [
            0x49d1baa2b0b2de3d80572555cc8f16aa,
            0xc2a02f955912b8552d1f5c8b6d4fab77,
        ],
    ),
];

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let name = text(&auditor.name);
    let describe = message!(m::DescribeUserScramCredentialsRequestData {
        users: Some(vec![message!(UserName { name: name.clone() })])
    });
    for credential in [Some(CREDENTIALS[0]), Some(CREDENTIALS[1]), None] {
        let mut request = m::AlterUserScramCredentialsRequestData::default();
        match credential {
            Some((_, iterations, key)) => {
                request.upsertions.push(message!(ScramCredentialUpsertion {
                    name: name.clone(),
                    mechanism: SCRAM_SHA_256,
                    iterations,
                    salt: Bytes::from_static(b"salt"),
                    salted_password: key.map(u128::to_be_bytes).concat().into()
                }))
            }
            None => request.deletions.push(message!(ScramCredentialDeletion {
                name: name.clone(),
                mechanism: SCRAM_SHA_256
            })),
        }
        succeeded(only(auditor.any_broker().await?.call(0, &request).await?.results)?.error_code)?;
        let expected = credential.map(|(_, iterations, _)| iterations);
        for node in 0..auditor.plan.nodes {
            let broker = auditor.io.connect(node).await?;
            let is_described = async || {
                let infos = only(broker.call(0, &describe).await?.results)?.credential_infos;
                Ok(infos.first().map(|info| info.iterations) == expected)
            };
            broker
                .until("the credential change does not arrive", is_described)
                .await?;
        }
        let node = auditor.stream.index(auditor.plan.nodes);
        for (password, iterations, _) in CREDENTIALS {
            let is_served = log_in(auditor, node, password).await?;
            equal(
                is_served,
                expected == Some(iterations),
                "exactly the current password authenticates",
            )?;
        }
    }
    Ok(())
}

/// Returns whether the broker serves a request after the exchange.
async fn log_in(auditor: &Auditor, node: usize, password: &str) -> Step<bool> {
    let broker = auditor.io.connect_with_sasl(node).await?;
    let is_accepted = authenticate(&broker, &auditor.name, password).await?;
    let response = broker
        .call(1, &m::DescribeClusterRequestData::default())
        .await;
    if is_accepted {
        response.map(|_| true)
    } else {
        Ok(response.is_ok())
    }
}

/// Returns whether the SCRAM exchange succeeds.
pub(super) async fn authenticate(broker: &Connection, user: &str, password: &str) -> Step<bool> {
    let login = Login::new("SCRAM-SHA-256", user, password).expect("a valid login");
    let mut client = Authenticated::new(
        OneConnection(Some(Address::new("broker", 1))),
        Some(login),
        [0; 32],
    );
    let now = Now {
        instant: Instant::ORIGIN,
        wall: Timestamp::from_millis(0),
    };
    while let Some(output) = client.poll_output() {
        let input = match output {
            ClientOutput::Connect { connection, .. } => ClientInput::Connected { connection },
            ClientOutput::Send { connection, frame } => ClientInput::Frame {
                connection,
                bytes: broker.exchange(frame).await?,
            },
            ClientOutput::Close { .. } | ClientOutput::Event(()) => break,
        };
        client.handle(now, input);
    }
    Ok(client.poll_failure().is_none())
}

/// A machine that only connects.
struct OneConnection(Option<Address>);

impl ClientMachine for OneConnection {
    type Event = ();

    fn handle(&mut self, _: Now, _: ClientInput) {}

    fn poll_output(&mut self) -> Option<ClientOutput<()>> {
        self.0.take().map(|to| ClientOutput::Connect {
            connection: CONNECTION,
            to,
        })
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}
