//! What a supervisor needs: a readiness notification, and an end after a signal. `.ci/long signals` covers PID 1.

use std::{
    io::{Read as _, Write as _},
    os::unix::net::UnixDatagram,
    path::PathBuf,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use seedlog_test_support::{paths::temp_dir, trio::Trio};

use crate::{Broker, numbers, run, running::Running};

#[test]
fn node_notifies_systemd_once_it_serves() {
    assert!(include_str!("../../deploy/seedlog.service").contains("\nType=notify\n"));
    let dir = temp_dir();
    let path = dir.path().join("notify");
    let mut sockets = vec![(path.clone(), UnixDatagram::bind(path).unwrap())];
    #[cfg(target_os = "linux")]
    {
        use std::os::{linux::net::SocketAddrExt as _, unix::net::SocketAddr};
        let name = dir.path().display().to_string();
        let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap());
        sockets.push((PathBuf::from(format!("@{name}")), socket.unwrap()));
    }
    let mut trio = Trio::new(&dir.path().join("nodes"), 4_000, None);
    for (id, (name, _)) in (1..).zip(&sockets) {
        trio.site_mut(id)
            .set_environment(&[("NOTIFY_SOCKET", name.clone())]);
    }
    let receive = |socket: &UnixDatagram, seconds| {
        let mut message = [0; 64];
        socket
            .set_read_timeout(Some(Duration::from_secs(seconds)))
            .unwrap();
        socket
            .recv(&mut message)
            .ok()
            .map(|size| message[..size].to_vec())
    };

    let _first = trio.site(1).launch();
    assert_eq!(receive(&sockets[0].1, 2), None, "it has no quorum");

    let _others = [2, 3].map(|id| trio.site(id).launch());
    for (address, (_, socket)) in trio.addresses().into_iter().zip(&sockets) {
        assert_eq!(receive(socket, 60).unwrap(), b"READY=1");
        assert!(
            run(&address.to_string(), "topic list", b"")
                .status
                .success()
        );
    }
}

#[test]
fn producer_delivers_what_it_has_read_before_it_ends_on_a_signal() {
    let broker = Broker::start();
    for (signal, status) in [(Signal::TERM, 143), (Signal::INT, 130)] {
        // A full batch is sent at once, and the last record waits for the flush.
        let line = format!("produce -t t{status} -p 0 --linger-ms 100000 --batch-size 1000");
        broker.ok(&format!("topic create t{status} --partitions 1"), b"");
        let mut producer = Running::start(&broker.address, &line);
        let input = format!("{}\nlast\n", "x".repeat(2000));
        let mut stdin = producer.0.stdin.take().unwrap();
        stdin.write_all(input.as_bytes()).unwrap();
        let consume = format!("consume -t t{status} --from-beginning");
        broker.ok(&format!("{consume} -n 1"), b"");

        assert_eq!(producer.stop(signal), Some(status));
        assert_eq!(broker.ok(&format!("{consume} -e"), b""), input);
    }
}

#[test]
fn blocked_clients_end_on_one_signal() {
    let broker = Broker::start();
    broker.ok("produce -t t", numbers(200_000).as_bytes());
    broker.ok(
        "group reset-offsets s --share -t t --to-earliest --execute",
        b"",
    );
    let mut clients = Vec::new();
    for flags in [
        "--from-beginning",
        "--from-beginning -g g",
        "--share-group s",
    ] {
        let mut consumer = Running::start(&broker.address, &format!("consume -t t {flags}"));
        // Nothing reads the rest.
        consumer
            .0
            .stdout
            .as_mut()
            .unwrap()
            .read_exact(&mut [0])
            .unwrap();
        clients.push(consumer);
    }
    let mut producer = Running::start(&broker.address, "produce -t u");
    writeln!(producer.0.stdin.as_mut().unwrap(), "first").unwrap();
    crate::running::wait_until("the producer runs", || {
        run(&broker.address, "consume -t u --from-beginning -e", b"").stdout == b"first\n"
    });
    broker.process.pause();
    // More than a pipe holds, so the producer has read some.
    let stdin = producer.0.stdin.as_mut().unwrap();
    stdin.write_all(numbers(100_000).as_bytes()).unwrap();
    clients.push(producer);

    for client in &clients {
        kill_process(Pid::from_child(&client.0), Signal::INT).unwrap();
    }
    for client in &mut clients {
        assert_eq!(client.status(), Some(130));
    }
}
