//! Runs group and feature calls for the commands.

use seedlog_core::client::{
    AdminRequest, AdminResponse, ClientConfig, ExtendedAdmin, RequestError,
};
use seedlog_core::protocol::ErrorCode;

use super::bootstrap::{Bootstrap, CommandError, retriable};
use crate::client::{Driver, Happening};

/// Consecutive calls that share connections.
pub(super) struct ExtendedSession<'a> {
    bootstrap: &'a Bootstrap,
    driver: Driver<ExtendedAdmin>,
}

impl<'a> ExtendedSession<'a> {
    pub(super) fn new(bootstrap: &'a Bootstrap) -> Result<Self, CommandError> {
        let admin = ExtendedAdmin::new(bootstrap.client("admin")?, bootstrap.patience_ms());
        Ok(Self {
            bootstrap,
            driver: bootstrap.driver(admin, ClientConfig::CONTROL_BYTES_MAX),
        })
    }

    pub(super) async fn call(
        &mut self,
        request: AdminRequest,
    ) -> Result<AdminResponse, CommandError> {
        let is_delete = matches!(request, AdminRequest::DeleteGroup { .. });
        let is_write = is_delete
            || matches!(
                request,
                AdminRequest::CommitOffsets { .. }
                    | AdminRequest::Balance(_)
                    | AdminRequest::UpdateFeatures {
                        validate_only: false,
                        ..
                    }
            );
        let (admin, now) = self.driver.machine_now();
        admin.call(now, request);
        let mut last = None;
        let completion = loop {
            match self.driver.next().await {
                Happening::Event(completion) => break completion,
                Happening::CannotConnect { to, error } => last = Some(retriable(&to, error)?),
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
                Err(self.bootstrap.unreachable(last))
            }
            Err(error @ RequestError::TimedOut(_)) if is_in_doubt => Err(CommandError::Said(
                format!("{error}; the change may still happen, so check before you retry").into(),
            )),
            Err(error) => Err(error.into()),
        }
    }
}
