//! Runs the admin calls of the commands, and explains their failures.

use std::time::Duration;

use seedlog_core::{
    client::{
        Admin, AdminCall, AdminEvent, AdminResult, ApiError, CallId, ClientConfig, RawRequest,
        RequestError,
    },
    ids::NodeId,
    protocol::{ClientRequest, ErrorCode, KafkaString, health::HealthReport},
};
use seedlog_server::client::{Driver, DriverEvent};
use tokio::time::{Instant, sleep, timeout};

use super::{
    bootstrap::{Bootstrap, CommandError, retriable, unexpected},
    connect_errors::ConnectErrors,
};

/// The request had no effect, and the same broker will accept it soon.
const TRANSIENT: [ErrorCode; 3] = [
    ErrorCode::NotController,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
];
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Extra time for the client to report its own timeout.
const GRACE_MS: u64 = 1_000;

/// The timeout of a call includes its wait behind the others.
const CONCURRENT_CALLS_MAX: usize = 100;

pub fn wire(text: &str) -> KafkaString {
    text.to_owned().into()
}

/// Converts the error fields of a response.
pub fn check(code: i16, message: Option<&KafkaString>) -> Result<(), ApiError> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(ApiError {
            code,
            message: message.filter(|it| !it.is_empty()).map(ToString::to_string),
        }),
    }
}

/// Consecutive calls that share connections.
pub struct Session<'a> {
    bootstrap: &'a Bootstrap,
    driver: Driver<Admin>,
    connect_errors: ConnectErrors,
}

impl<'a> Session<'a> {
    pub fn new(bootstrap: &'a Bootstrap) -> Result<Self, CommandError> {
        Ok(Self::with(
            bootstrap,
            bootstrap.client("admin")?,
            ClientConfig::CONTROL_BYTES_MAX,
        ))
    }

    /// For requests whose responses carry records.
    pub(crate) fn for_records(bootstrap: &'a Bootstrap, client: ClientConfig) -> Self {
        let frame_bytes_max = client.response_bytes_max;
        Self::with(bootstrap, client, frame_bytes_max)
    }

    fn with(bootstrap: &'a Bootstrap, client: ClientConfig, frame_bytes_max: usize) -> Self {
        Self {
            bootstrap,
            driver: bootstrap.driver(
                Admin::new(client, bootstrap.effective_timeout_ms()),
                frame_bytes_max,
            ),
            connect_errors: ConnectErrors::default(),
        }
    }

    /// Sends a request to a broker, or to any, and fails with the error that `error` finds in the response.
    pub async fn request<R: ClientRequest>(
        &mut self,
        broker: Option<NodeId>,
        request: &R,
        error: impl Fn(&R::Response) -> Result<(), ApiError>,
    ) -> Result<R::Response, CommandError> {
        let name = R::API.spec().name;
        let is_write = !["Describe", "List", "Find", "Share", "Metadata"]
            .iter()
            .any(|prefix| name.starts_with(prefix));
        let (request, start) = (RawRequest::new(broker, request), Instant::now());
        loop {
            let outcome = self.run(AdminCall::Raw(request.clone()), is_write).await?;
            let AdminResult::Raw(response) = outcome.response else {
                return Err(unexpected());
            };
            let response = response.decode::<R>()?;
            let has_time =
                start.elapsed() < Duration::from_millis(self.bootstrap.effective_timeout_ms());
            match error(&response) {
                Ok(()) => return Ok(response),
                Err(error) if has_time && TRANSIENT.contains(&error.code) => {
                    sleep(RETRY_BACKOFF).await
                }
                Err(error) => return Err(RequestError::from(error).into()),
            }
        }
    }

    /// Returns the problems that the last DescribeQuorum response reported.
    pub(crate) fn health(&self) -> &HealthReport {
        self.driver.machine().health()
    }

    pub async fn call(&mut self, call: AdminCall) -> Result<AdminResult, CommandError> {
        Ok(self.call_counted(call).await?.response)
    }

    /// Like [`Self::call`], for a command that must know whether an earlier attempt may have taken effect.
    pub(crate) async fn call_counted(
        &mut self,
        call: AdminCall,
    ) -> Result<CallOutcome, CommandError> {
        let is_write = is_write(&call);
        self.run(call, is_write).await
    }

    /// Runs many calls that change nothing side by side, and returns their results in order.
    pub(crate) async fn read_all(
        &mut self,
        calls: Vec<AdminCall>,
    ) -> Result<Vec<Result<AdminResult, CommandError>>, CommandError> {
        let mut results = Vec::with_capacity(calls.len());
        for calls in calls.chunks(CONCURRENT_CALLS_MAX) {
            let (admin, now) = self.driver.machine_now();
            let ids = Vec::from_iter(calls.iter().map(|call| admin.call(now, call.clone())));

            let mut events = Vec::new();
            for _ in &ids {
                events.push(self.complete(&ids).await?);
            }
            events.sort_by_key(|event| event.id);
            let outcomes = events.into_iter().map(|it| self.outcome(it, false, false));
            results.extend(outcomes.map(|it| Ok(it?.response)));
        }
        Ok(results)
    }

    async fn run(&mut self, call: AdminCall, is_write: bool) -> Result<CallOutcome, CommandError> {
        let is_delete = matches!(call, AdminCall::DeleteGroup { .. });
        let (admin, now) = self.driver.machine_now();
        let id = admin.call(now, call);
        let event = self.complete(&[id]).await?;
        self.outcome(event, is_write, is_delete)
    }

    fn outcome(
        &mut self,
        event: AdminEvent,
        is_write: bool,
        is_delete: bool,
    ) -> Result<CallOutcome, CommandError> {
        let AdminEvent {
            result, repeats, ..
        } = event;

        let is_in_doubt = is_write && repeats > 0;
        let response = match result {
            Ok(response) => response,
            // An earlier attempt deleted it.
            Err(RequestError::Rejected(error))
                if is_delete && is_in_doubt && error.code == ErrorCode::GroupIdNotFound =>
            {
                AdminResult::Done
            }
            Err(error @ RequestError::TimedOut(_)) if is_in_doubt => {
                return Err(CommandError::Undecided(error));
            }
            // No request was sent.
            Err(error @ RequestError::TimedOut(None)) if repeats == 0 => {
                let cause = self.connect_errors.take_last();
                let is_unreachable =
                    cause.is_some() || self.driver.machine().cluster().brokers.is_empty();
                return Err(if is_unreachable {
                    self.bootstrap.unreachable(cause)
                } else {
                    error.into()
                });
            }
            Err(error) => return Err(error.into()),
        };
        Ok(CallOutcome { response, repeats })
    }

    /// Waits for the next of these calls to end.
    async fn complete(&mut self, ids: &[CallId]) -> Result<AdminEvent, CommandError> {
        let limit_ms = self
            .bootstrap
            .effective_timeout_ms()
            .saturating_add(GRACE_MS);
        let event = timeout(Duration::from_millis(limit_ms), async {
            loop {
                match self.driver.next().await {
                    DriverEvent::Event(event) if ids.contains(&event.id) => return Ok(event),
                    // The caller gave up on that call.
                    DriverEvent::Event(_) => {}
                    DriverEvent::CannotConnect { to, error } => {
                        self.connect_errors.report(&to, retriable(&to, error)?);
                    }
                }
            }
        });
        let event = event.await;
        event.unwrap_or_else(|_| Err(self.bootstrap.unreachable(self.connect_errors.take_last())))
    }
}

pub struct CallOutcome {
    pub response: AdminResult,
    /// The number of earlier attempts that may have taken effect.
    pub repeats: u32,
}

const fn is_write(call: &AdminCall) -> bool {
    matches!(
        call,
        AdminCall::CreateTopics { .. }
            | AdminCall::DeleteTopics { .. }
            | AdminCall::CreatePartitions { .. }
            | AdminCall::AlterConfigs { .. }
            | AdminCall::DeleteRecords { .. }
            | AdminCall::DeleteGroup { .. }
            | AdminCall::CommitOffsets { .. }
            | AdminCall::AlterShareOffsets { .. }
            | AdminCall::Balance(_)
            | AdminCall::UpdateFeatures {
                validate_only: false,
                ..
            }
    )
}
