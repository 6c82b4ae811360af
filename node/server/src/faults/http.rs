//! The HTTP API of `seedlog dev --faults`. It has no authentication, so it serves only programs on this machine.

use std::{
    convert::Infallible,
    future::poll_fn,
    io,
    net::{self, IpAddr, SocketAddr, ToSocketAddrs},
    pin::Pin,
    thread,
    time::Duration,
};

use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body, Incoming},
    header,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use serde_json::{Map, Value, json};
use tokio::{net::TcpListener, runtime, task::JoinSet, time};

use super::{Action, Fault, FaultId, Registry, registry::Status};

const BODY_BYTES_MAX: usize = 4096;
const HEADER_BYTES_MAX: usize = 32 * 1024;
const CONNECTIONS_MAX: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

type Rejection = (StatusCode, String);

/// Parses `HOST:PORT`, which must be a loopback address.
pub fn loopback_address(text: &str) -> Result<SocketAddr, &'static str> {
    let address = match text.strip_prefix("localhost:") {
        Some(port) => port
            .parse()
            .ok()
            .and_then(|port: u16| ("127.0.0.1", port).to_socket_addrs().ok()?.next()),
        None => text.parse().ok(),
    };
    address
        .filter(|address| address.ip().is_loopback())
        .ok_or("expected a loopback address such as 127.0.0.1:9000, because the fault API has no authentication")
}

/// Serves on a thread of its own until the process exits. Returns the bound address.
pub fn serve(address: SocketAddr, registry: Registry) -> io::Result<SocketAddr> {
    let listener = net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let listener = runtime.block_on(async { TcpListener::from_std(listener) })?;
    thread::Builder::new()
        .name("seedlog-faults".to_owned())
        .spawn(move || runtime.block_on(accept(listener, registry)))?;
    Ok(address)
}

async fn accept(listener: TcpListener, registry: Registry) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let Ok((stream, _)) = listener.accept().await else {
            time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let registry = registry.clone();
        let service = service_fn(move |request| respond(registry.clone(), request));
        let connection = http1::Builder::new()
            .keep_alive(false)
            .max_buf_size(HEADER_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        connections.spawn(time::timeout(CONNECTION_TIMEOUT, connection));
    }
}

async fn respond(
    registry: Registry,
    request: Request<Incoming>,
) -> Result<Response<String>, Infallible> {
    let (status, body) = route(&registry, request)
        .await
        .unwrap_or_else(|(status, error)| (status, json!({ "error": error })));
    let response = Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, "application/json");
    Ok(response
        .body(format!("{body}\n"))
        .expect("the header is a constant"))
}

async fn route(
    registry: &Registry,
    request: Request<Incoming>,
) -> Result<(StatusCode, Value), Rejection> {
    if is_from_web_page(&request) {
        let error = "requests need a loopback address as their Host, and no Origin";
        return Err((StatusCode::FORBIDDEN, error.to_owned()));
    }
    let not_found = || {
        (
            StatusCode::NOT_FOUND,
            "not found; the paths are /faults and /faults/ID".to_owned(),
        )
    };
    let one = |id| {
        registry
            .status(id)
            .map(|status| describe(id, &status))
            .ok_or_else(not_found)
    };
    let all = || {
        registry
            .list()
            .iter()
            .map(|(id, status)| describe(*id, status))
            .collect()
    };
    let id = match request
        .uri()
        .path()
        .strip_prefix("/faults")
        .ok_or_else(not_found)?
    {
        "" => None,
        rest => Some(FaultId(
            rest.strip_prefix('/')
                .and_then(|id| id.parse().ok())
                .ok_or_else(not_found)?,
        )),
    };
    match (request.method(), id) {
        (&Method::GET, _) => {}
        (&Method::DELETE, Some(id)) => registry.heal(id),
        (&Method::DELETE, None) => registry.heal_all(),
        (&Method::POST, None) => {
            let body = read(request.into_body()).await?;
            let id = parse(&body)
                .and_then(|fault| registry.inject(fault).map_err(|error| error.to_string()));
            return Ok((
                StatusCode::CREATED,
                one(id.map_err(|error| (StatusCode::BAD_REQUEST, error))?)?,
            ));
        }
        _ => {
            return Err((
                StatusCode::METHOD_NOT_ALLOWED,
                "the methods are GET, DELETE and, on /faults, POST".to_owned(),
            ));
        }
    }
    Ok((StatusCode::OK, id.map_or_else(|| Ok(all()), one)?))
}

/// A page can make a browser send requests to loopback, directly or through a name that it controls.
fn is_from_web_page(request: &Request<Incoming>) -> bool {
    let authority = request
        .headers()
        .get(header::HOST)
        .and_then(|host| hyper::http::uri::Authority::try_from(host.as_bytes()).ok());
    let is_loopback = authority.is_some_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host == "localhost"
            || host
                .parse()
                .is_ok_and(|address: IpAddr| address.is_loopback())
    });
    !is_loopback || request.headers().contains_key(header::ORIGIN)
}

async fn read(mut body: Incoming) -> Result<Vec<u8>, Rejection> {
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        let frame = frame.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
        bytes.extend(frame.data_ref().into_iter().flatten());
        if bytes.len() > BODY_BYTES_MAX {
            return Err((
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the body exceeds the limit of {BODY_BYTES_MAX} bytes"),
            ));
        }
    }
    Ok(bytes)
}

fn parse(body: &[u8]) -> Result<Fault, String> {
    let fields: Map<String, Value> =
        serde_json::from_slice(body).map_err(|error| format!("expected a JSON object: {error}"))?;
    let action = Action::NAMES
        .iter()
        .find(|(_, name)| fields.get("action").is_some_and(|action| action == name));
    let unknown = || {
        format!(
            "action must be one of {}",
            Action::NAMES.map(|(_, name)| name).join(", ")
        )
    };
    let mut fault = Fault::new(action.ok_or_else(unknown)?.0);
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
        let text = || {
            value
                .as_str()
                .ok_or_else(|| format!("{name} must be a string"))
        };
        let number = || {
            let number = value.as_u64().and_then(|number| i32::try_from(number).ok());
            number.ok_or_else(|| format!("{name} must be a whole number from 0 to {}", i32::MAX))
        };
        let count = || number().map(|number| u64::from(number.unsigned_abs()));
        fault = match name.as_str() {
            "action" => fault,
            "api" => fault.api(text()?),
            "nth" => fault.nth(count()?),
            "times" => fault.times(count()?),
            "broker" => fault.broker(number()?),
            "client_id" => fault.client_id(text()?),
            "topic" => fault.topic(text()?),
            "error_code" => fault.error_code(text()?),
            "duration_ms" => fault.duration(Duration::from_millis(count()?)),
            _ => {
                return Err(format!(
                    "unknown field {name:?}: the fields are action, api, nth, times, broker, client_id, topic, error_code and duration_ms"
                ));
            }
        };
    }
    Ok(fault)
}

fn describe(id: FaultId, status: &Status) -> Value {
    let fault = &status.fault;
    let action = Action::NAMES
        .iter()
        .find(|(action, _)| *action == fault.action);
    json!({
        "id": id.0,
        "action": action.map(|(_, name)| name),
        "api": fault.api,
        "nth": fault.nth,
        "times": fault.times,
        "broker": status.broker.or(fault.broker),
        "client_id": fault.client_id,
        "topic": fault.topic,
        "error_code": fault.error,
        "duration_ms": fault.duration.and_then(|duration| u64::try_from(duration.as_millis()).ok()),
        "hits": status.hits,
        "active": status.is_active,
        "ended": status.has_ended,
    })
}
