//! The endpoints `/config` and `/mode`. The subject with the empty name has the global settings.

use seedlog_core::registry::{Code, Command, Config, Subject};
use serde_json::{Value, from_value, json};

use super::{Result, failure, routes::Request};

/// Confluent's further settings. To ignore one would break a rule that its sender relies on.
const UNSUPPORTED: [&str; 6] = [
    "alias",
    "compatibilityGroup",
    "defaultMetadata",
    "defaultRuleSet",
    "overrideMetadata",
    "overrideRuleSet",
];

pub(super) fn config(request: &Request<'_>, subject: &Subject) -> Result<Value> {
    check_set(
        request,
        subject,
        subject.own.config.is_some(),
        Code::ConfigNotSet,
    )?;
    Ok(effective(subject))
}

pub(super) fn mode(request: &Request<'_>, subject: &Subject) -> Result<Value> {
    check_set(
        request,
        subject,
        subject.own.mode.is_some(),
        Code::ModeNotSet,
    )?;
    Ok(json!({ "mode": subject.mode() }))
}

pub(super) async fn set_config(request: &Request<'_>, subject: Subject) -> Result<Value> {
    let body = &request.body;
    if let Some(name) = UNSUPPORTED.into_iter().find(|name| !body[name].is_null()) {
        return Err(Code::NotPermitted.because(format!("The setting {name} is not supported.")));
    }
    let invalid = || {
        Code::InvalidCompatibility.because("compatibility must be NONE, BACKWARD, FORWARD or FULL; the last three may end in _TRANSITIVE.")
    };
    let config = Config {
        compatibility: from_value(upper_case(&body["compatibility"])).map_err(|_| invalid())?,
        normalize: from_value(body["normalize"].clone())
            .map_err(|_| failure(422, "normalize must be true or false."))?,
    };
    if config == Config::default() {
        return Err(invalid());
    }
    request
        .link()
        .run(Command::SetConfig {
            subject: subject.name,
            config: Some(config),
        })
        .await?;
    Ok(config.to_json("compatibility"))
}

pub(super) async fn set_mode(request: &Request<'_>, subject: Subject) -> Result<Value> {
    let invalid = |_| {
        Code::InvalidMode.because("mode must be READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.")
    };
    let mode = Some(from_value(upper_case(&request.body["mode"])).map_err(invalid)?);
    request
        .link()
        .run(Command::SetMode {
            subject: subject.name,
            mode,
            force: request.flag("force"),
        })
        .await?;
    Ok(json!({ "mode": mode }))
}

pub(super) async fn delete_config(request: &Request<'_>, subject: Subject) -> Result<Value> {
    let previous = effective(&subject);
    request
        .link()
        .run(Command::SetConfig {
            subject: subject.name,
            config: None,
        })
        .await?;
    Ok(previous)
}

pub(super) async fn delete_mode(request: &Request<'_>, subject: Subject) -> Result<Value> {
    let previous = json!({ "mode": subject.mode() });
    request
        .link()
        .run(Command::SetMode {
            subject: subject.name,
            mode: None,
            force: false,
        })
        .await?;
    Ok(previous)
}

fn check_set(request: &Request<'_>, subject: &Subject, is_set: bool, code: Code) -> Result<()> {
    if is_set || subject.name.is_empty() || request.flag("defaultToGlobal") {
        return Ok(());
    }
    Err(code.because(format!(
        "Subject '{}' uses the global setting; defaultToGlobal=true returns it.",
        subject.name
    )))
}

fn effective(subject: &Subject) -> Value {
    Config {
        compatibility: Some(subject.compatibility()),
        ..subject.config()
    }
    .to_json("compatibilityLevel")
}

fn upper_case(value: &Value) -> Value {
    value
        .as_str()
        .map_or_else(|| value.clone(), |it| json!(it.to_ascii_uppercase()))
}
