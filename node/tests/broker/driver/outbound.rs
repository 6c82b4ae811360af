//! The driver's outbound connections, over real sockets.

use std::{io::Read, net::TcpListener};

use super::toy::{APPEND, CLOSE, Client, DIAL, ECHO, RESPONSE_BYTES_MAX, Server, ZEROS, frame};

fn request_via(client: &mut Client, port: u16, command: u8, argument: &[u8]) -> Vec<u8> {
    let request = [&port.to_be_bytes()[..], &frame(command, argument)[4..]].concat();
    client.request(DIAL, &request)
}

#[test]
fn outbound_request_gets_its_response() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [relay, peer] = dirs.each_ref().map(|dir| Server::start(dir.path()));
    let mut client = relay.connect();
    let port = peer.address.port();
    assert_eq!(
        request_via(&mut client, port, ECHO, b"over two hops"),
        b"over two hops"
    );
    for round in 1..=50_u64 {
        let end = request_via(&mut client, port, APPEND, b"0123456789");
        assert_eq!(end, (round * 10).to_be_bytes());
    }
    let large = vec![7; 50_000];
    assert_eq!(request_via(&mut client, port, ECHO, &large), large);
}

#[test]
fn two_nodes_may_dial_each_other_at_once() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let servers = dirs.each_ref().map(|dir| Server::start(dir.path()));
    let ports = servers.each_ref().map(|server| server.address.port());
    std::thread::scope(|scope| {
        for (server, other) in servers.iter().zip([ports[1], ports[0]]) {
            scope.spawn(move || {
                let mut client = server.connect();
                for number in 0..200_u32 {
                    let number = number.to_be_bytes();
                    assert_eq!(request_via(&mut client, other, ECHO, &number), number);
                }
            });
        }
    });
}

#[test]
fn failed_connect_is_reported_as_closed() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    // Dropping the listener leaves a closed port.
    let port = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    assert_eq!(request_via(&mut client, port, ECHO, b"hello"), b"");
    assert_eq!(client.request(ECHO, b"still here"), b"still here");
}

#[test]
fn peer_disconnect_is_reported_as_closed() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [relay, peer] = dirs.each_ref().map(|dir| Server::start(dir.path()));
    let mut client = relay.connect();
    let port = peer.address.port();
    assert_eq!(request_via(&mut client, port, CLOSE, b""), b"");
    assert_eq!(request_via(&mut client, port, ECHO, b"again"), b"again");
}

#[test]
fn oversized_response_closes_the_outbound_connection() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [relay, peer] = dirs.each_ref().map(|dir| Server::start(dir.path()));
    let mut client = relay.connect();
    let port = peer.address.port();
    let fitting = u32::try_from(RESPONSE_BYTES_MAX).unwrap();
    let response = request_via(&mut client, port, ZEROS, &fitting.to_be_bytes());
    assert_eq!(response.len(), RESPONSE_BYTES_MAX);
    let beyond = (fitting + 1).to_be_bytes();
    assert_eq!(request_via(&mut client, port, ZEROS, &beyond), b"");
}

#[test]
fn silent_peer_blocks_no_other_connection() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mute = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = mute.local_addr().unwrap().port();
    let mut waiting = server.connect();
    waiting.send(
        DIAL,
        &[&port.to_be_bytes()[..], b"eis anybody there"].concat(),
    );
    let (mut accepted, _) = mute.accept().unwrap();
    let mut request = [0; 21];
    accepted.read_exact(&mut request).unwrap();
    assert_eq!(&request[4..], b"eis anybody there");
    assert_eq!(server.connect().request(ECHO, b"me first"), b"me first");
    drop(accepted);
    assert_eq!(waiting.receive().unwrap(), b"");
}
