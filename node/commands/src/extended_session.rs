//! Runs group, feature and raw calls for the commands.

use std::time::Duration;

use seedlog_core::{
    client::{
        AdminRequest, AdminResponse, ApiError, ClientConfig, ExtendedAdmin, RawRequest,
        RequestError,
    },
    ids::NodeId,
    protocol::{ClientRequest, ErrorCode, KafkaString},
};
use seedlog_server::client::{Driver, DriverEvent};
use tokio::time::{Instant, sleep};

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
pub struct ExtendedSession<'a> {
    bootstrap: &'a Bootstrap,
    driver: Driver<ExtendedAdmin>,
    connect_errors: ConnectErrors,
}

impl<'a> ExtendedSession<'a> {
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
                ExtendedAdmin::new(client, bootstrap.effective_timeout_ms()),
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
            let AdminResponse::Raw(response) = self
                .run(AdminRequest::Raw(request.clone()), is_write)
                .await?
            else {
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

    pub async fn call(&mut self, request: AdminRequest) -> Result<AdminResponse, CommandError> {
        let is_write = matches!(
            request,
            AdminRequest::DeleteGroup { .. }
                | AdminRequest::CommitOffsets { .. }
                | AdminRequest::AlterShareOffsets { .. }
                | AdminRequest::Balance(_)
                | AdminRequest::UpdateFeatures {
                    validate_only: false,
                    ..
                }
        );
        self.run(request, is_write).await
    }

    async fn run(
        &mut self,
        request: AdminRequest,
        is_write: bool,
    ) -> Result<AdminResponse, CommandError> {
        let is_delete = matches!(request, AdminRequest::DeleteGroup { .. });
        let (admin, now) = self.driver.machine_now();
        admin.call(now, request);
        let completion = loop {
            match self.driver.next().await {
                DriverEvent::Event(completion) => break completion,
                DriverEvent::CannotConnect { to, error } => {
                    self.connect_errors.report(&to, retriable(&to, error)?)
                }
            }
        };
        let is_in_doubt = is_write && completion.repeats > 0;
        match completion.result {
            Ok(response) => Ok(response),
            // An earlier attempt deleted it.
            Err(RequestError::Rejected(error))
                if is_delete && is_in_doubt && error.code == ErrorCode::GroupIdNotFound =>
            {
                Ok(AdminResponse::Done)
            }
            Err(_) if self.driver.machine().cluster().brokers.is_empty() => {
                Err(self.bootstrap.unreachable(self.connect_errors.take_last()))
            }
            Err(error @ RequestError::TimedOut(_)) if is_in_doubt => Err(CommandError::Message(
                format!("{error}; the change may still happen, so check before you retry").into(),
            )),
            Err(error) => Err(error.into()),
        }
    }
}
