//! `AlterUserScramCredentials` and `DescribeUserScramCredentials`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ApiError, Decision, EXCESSIVELY_LARGE, MESSAGES_PER_RESPONSE_MAX, RECORDS_PER_REQUEST_MAX,
};
use crate::{
    controller::{
        Capability,
        image::MetadataImage,
        messages::wire_string,
        records::{Record, RemoveScramCredentialV1, ScramCredentialV1},
    },
    protocol::{
        ErrorCode,
        messages::{
            AlterUserScramCredentialsRequestData, AlterUserScramCredentialsResponseData,
            DescribeUserScramCredentialsRequestData, DescribeUserScramCredentialsResponseData,
            alter_user_scram_credentials_request::{
                ScramCredentialDeletion, ScramCredentialUpsertion,
            },
            alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
            describe_user_scram_credentials_response::{
                CredentialInfo, DescribeUserScramCredentialsResult,
            },
        },
    },
    security::{ITERATIONS, Scram},
};

/// The longest user name, salt and salted password: the first two must fit a SASL token.
const FIELD_BYTES_MAX: usize = 1024;

/// Decides on each user separately. As in Kafka, a request may name a user once, whatever the mechanisms.
pub(crate) fn alter_credentials(
    image: &MetadataImage,
    request: &AlterUserScramCredentialsRequestData,
) -> Decision<AlterUserScramCredentialsResponseData> {
    if let Err(message) = image.require(Capability::ScramCredentials) {
        return Decision::reply_only(reject_credentials(
            request,
            ErrorCode::UnsupportedVersion,
            Some(&message),
        ));
    }
    if request.deletions.len() + request.upsertions.len() > RECORDS_PER_REQUEST_MAX {
        return Decision::reply_only(reject_credentials(
            request,
            ErrorCode::PolicyViolation,
            Some(EXCESSIVELY_LARGE),
        ));
    }
    let deletions = request
        .deletions
        .iter()
        .map(|it| (it.name.as_str(), delete(image, it)));
    let upsertions = request
        .upsertions
        .iter()
        .map(|it| (it.name.as_str(), upsert(it)));
    let mut outcomes: BTreeMap<&str, Result<Record, ApiError>> = BTreeMap::new();
    for (user, outcome) in deletions.chain(upsertions) {
        let outcome = match outcomes.remove(user) {
            None => outcome,
            Some(Ok(_)) => Err(ApiError::new(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )),
            Some(failed) => failed,
        };
        outcomes.insert(user, outcome);
    }
    let success = ApiError::bare(ErrorCode::None);
    let results = outcomes
        .iter()
        .map(|(user, outcome)| result(user, outcome.as_ref().err().unwrap_or(&success)));
    Decision {
        reply: AlterUserScramCredentialsResponseData::default().with_results(results.collect()),
        records: outcomes.into_values().flatten().collect(),
    }
}

/// Fails every user of a request.
pub(crate) fn reject_credentials(
    request: &AlterUserScramCredentialsRequestData,
    code: ErrorCode,
    message: Option<&str>,
) -> AlterUserScramCredentialsResponseData {
    let deleted = request.deletions.iter().map(|it| it.name.as_str());
    let users: BTreeSet<&str> = deleted
        .chain(request.upsertions.iter().map(|it| it.name.as_str()))
        .collect();
    let results = users.into_iter().enumerate().map(|(index, user)| {
        let message = message
            .filter(|_| index < MESSAGES_PER_RESPONSE_MAX)
            .map(str::to_owned);
        result(user, &ApiError { code, message })
    });
    AlterUserScramCredentialsResponseData::default().with_results(results.collect())
}

fn result(user: &str, error: &ApiError) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(wire_string(user))
        .with_error_code(error.code.code())
        .with_error_message(error.wire_message())
}

fn mechanism(user: &str, code: i8) -> Result<Scram, ApiError> {
    if user.is_empty() {
        return Err(ApiError::new(
            ErrorCode::UnacceptableCredential,
            "Username must not be empty",
        ));
    }
    Scram::from_code(code).ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnsupportedSaslMechanism,
            "Unknown SCRAM mechanism",
        )
    })
}

fn delete(image: &MetadataImage, deletion: &ScramCredentialDeletion) -> Result<Record, ApiError> {
    let user = deletion.name.as_str();
    if image
        .credentials
        .get(user, mechanism(user, deletion.mechanism)?)
        .is_none()
    {
        return Err(ApiError::new(
            ErrorCode::ResourceNotFound,
            "Attempt to delete a user credential that does not exist",
        ));
    }
    Ok(RemoveScramCredentialV1 {
        user: user.to_owned(),
        mechanism: deletion.mechanism,
    }
    .into())
}

fn upsert(upsertion: &ScramCredentialUpsertion) -> Result<Record, ApiError> {
    let ScramCredentialUpsertion {
        name,
        salt,
        salted_password,
        ..
    } = upsertion;
    let user = name.as_str();
    let scram = mechanism(user, upsertion.mechanism)?;
    let unacceptable =
        |message: &str| Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    if iterations < *ITERATIONS.start() {
        return unacceptable("Too few iterations");
    }
    if iterations > *ITERATIONS.end() {
        return unacceptable("Too many iterations");
    }
    if salted_password.is_empty() {
        return unacceptable("The salted password must not be empty");
    }
    if user.len().max(salt.len()).max(salted_password.len()) > FIELD_BYTES_MAX {
        return unacceptable(&format!(
            "The username, salt and salted password are limited to {FIELD_BYTES_MAX} bytes each"
        ));
    }
    let credential = scram.credential(salted_password, salt, iterations);
    Ok(ScramCredentialV1::new(user.to_owned(), scram.code(), credential).into())
}

/// Lists the mechanisms and iteration counts of the named users, or of all.
pub(crate) fn describe_credentials(
    image: &MetadataImage,
    request: &DescribeUserScramCredentialsRequestData,
) -> DescribeUserScramCredentialsResponseData {
    let stored = image.credentials.users();
    let mut mentions: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(user.name.as_str()).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(stored.keys().map(|user| (user.as_str(), 1)));
    }
    let results = mentions
        .into_iter()
        .enumerate()
        .map(|(index, (user, mentions))| {
            let result = DescribeUserScramCredentialsResult::default().with_user(wire_string(user));
            let (code, message) = match stored.get(user) {
                _ if mentions > 1 => (
                    ErrorCode::DuplicateResource,
                    "Cannot describe SCRAM credentials for the same user twice in a single request",
                ),
                None => (
                    ErrorCode::ResourceNotFound,
                    "Attempt to describe a user credential that does not exist",
                ),
                Some(mechanisms) => {
                    let infos = mechanisms.iter().map(|(mechanism, credential)| {
                        CredentialInfo::default()
                            .with_mechanism(*mechanism)
                            .with_iterations(credential.iterations.cast_signed())
                    });
                    return result
                        .with_error_message(Some(wire_string("")))
                        .with_credential_infos(infos.collect());
                }
            };
            let message = (index < MESSAGES_PER_RESPONSE_MAX).then(|| format!("{message}: {user}"));
            result
                .with_error_code(code.code())
                .with_error_message(ApiError { code, message }.wire_message())
        });
    DescribeUserScramCredentialsResponseData::default()
        .with_error_message(Some(wire_string("")))
        .with_results(results.collect())
}
