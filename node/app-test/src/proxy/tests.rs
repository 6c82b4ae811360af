use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::*;

const ORDER: &[u8] = b"POST /orders/seedlog-0000007 HTTP/1.1\r\n\r\n";

struct Bench {
    proxy: Arc<Proxy>,
    server: TcpListener,
    addresses: Vec<SocketAddr>,
    _tasks: JoinSet<()>,
}

impl Bench {
    /// Has seen `ORDER` often enough to make it step 1.
    async fn new() -> Self {
        let (server, mut tasks) = (
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            JoinSet::new(),
        );
        let proxy = Proxy::new("API", &server.local_addr().unwrap().to_string());
        let mut addresses = Vec::new();
        for instance in [1, 2] {
            addresses.push(
                Arc::clone(&proxy)
                    .listen(instance, &mut tasks)
                    .await
                    .unwrap(),
            );
        }
        let bench = Self {
            proxy,
            server,
            addresses,
            _tasks: tasks,
        };
        for _ in 0..5 {
            assert_eq!(bench.call(1).await, (true, "ok".to_owned()));
        }
        let [step] = &bench.proxy.steps()[..] else {
            panic!("one step")
        };
        assert!(step.is_http && step.has_ids && step.is_main);
        assert_eq!(step.label.as_deref(), Some("POST /orders/*"));
        bench
    }

    fn inject(&self, effect: Effect, is_repeated: bool) {
        self.proxy.inject(
            effect,
            Aim {
                step: 1,
                instances: vec![1, 2],
                skip: 0,
                is_repeated,
            },
        );
    }

    /// Returns whether the server got the request, and what the client got.
    async fn call(&self, instance: usize) -> (bool, String) {
        let mut client = TcpStream::connect(self.addresses[instance - 1])
            .await
            .unwrap();
        let (mut server, _) = self.server.accept().await.unwrap();
        client.write_all(ORDER).await.unwrap();
        let has_arrived = server.read_exact(&mut [0; ORDER.len()]).await.is_ok();
        if has_arrived {
            server.write_all(b"ok").await.unwrap();
        }
        drop(server);
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        (has_arrived, response.chars().take(12).collect())
    }
}

#[test]
fn a_request_depends_on_the_step_and_not_on_the_record() {
    let [first, second, other] = [
        "reserve/0000012/ab3f-dead",
        "reserve/0000977/face-0c1d",
        "confirm/0000012/ab3f-dead",
    ]
    .map(|it| Request::new(format!("POST /{it} HTTP/1.1").as_bytes(), None));
    assert!(first == second && first != other);
}

#[test]
fn a_rare_exchange_with_ids_is_a_step_if_there_is_no_usual_one() {
    let mut steps = Steps::default();
    for (request, has_ids) in [("login", false), ("login", false), ("insert", true)] {
        steps.add(
            Shape {
                request: Request::new(request.as_bytes(), None),
                has_result: false,
            },
            has_ids,
            None,
        );
    }
    assert_eq!(steps.list("DB"), []);
    steps.settle_for_rare();
    assert_eq!(
        (steps.list("DB").len(), steps.shape(1).request),
        (1, Request::new(b"insert", None))
    );
}

#[tokio::test]
async fn a_refusal_comes_before_the_server_and_a_lost_response_after_it() {
    let bench = Bench::new().await;
    for (effect, has_arrived, response) in [
        (Effect::Reject, false, "HTTP/1.1 503"),
        (Effect::Refuse, false, ""),
        (Effect::DropResponse, true, ""),
    ] {
        bench.inject(effect, false);
        assert_eq!(bench.call(2).await, (has_arrived, response.to_owned()));
        assert_eq!(bench.call(2).await, (true, "ok".to_owned()));
        assert_eq!(bench.proxy.victim(), Some(2));
        assert_eq!(bench.proxy.heal().contains(&Id(7)), !has_arrived);
    }
}

#[tokio::test]
async fn a_long_fault_hits_the_retries_of_its_victim_alone() {
    let bench = Bench::new().await;
    bench.inject(Effect::Refuse, true);
    for (instance, has_arrived) in [(1, false), (2, true), (1, false)] {
        assert_eq!(bench.call(instance).await.0, has_arrived);
    }
}

#[tokio::test]
async fn held_bytes_arrive_unless_they_are_discarded() {
    let bench = Bench::new().await;
    for (effect, is_discarded, has_arrived, response) in [
        (Effect::HoldRequest, false, true, "ok"),
        (Effect::HoldRequest, true, false, ""),
        (Effect::HoldResponse, false, true, "ok"),
        (Effect::HoldResponse, true, true, ""),
    ] {
        bench.inject(effect, false);
        let end = async {
            while bench.proxy.victim().is_none() {
                time::sleep(POLL_INTERVAL).await;
            }
            if is_discarded {
                bench.proxy.discard();
            }
            bench.proxy.heal();
        };
        assert_eq!(
            tokio::join!(bench.call(1), end).0,
            (has_arrived, response.to_owned())
        );
    }
}
