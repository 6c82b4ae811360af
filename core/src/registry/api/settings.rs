//! The endpoints `/config` and `/mode`. The subject with the empty name has the global settings.

use serde_json::{Value, from_value, json};

use super::{
    Host, Result, failure,
    request::{Request, unsupported},
};
use crate::registry::{Code, Command, Config, Subject, unsupported::unsupported_settings};

pub(super) fn config(request: &Request<'_, impl Host>, subject: &Subject) -> Result<Value> {
    check_set(
        request,
        subject,
        subject.own.config.is_some(),
        Code::ConfigNotSet,
    )?;
    Ok(effective(subject))
}

pub(super) fn mode(request: &Request<'_, impl Host>, subject: &Subject) -> Result<Value> {
    check_set(
        request,
        subject,
        subject.own.mode.is_some(),
        Code::ModeNotSet,
    )?;
    Ok(json!({ "mode": subject.mode() }))
}

pub(super) async fn set_config(
    request: &Request<'_, impl Host>,
    subject: Subject,
) -> Result<Value> {
    let body = &request.body;
    check_known(body, &["compatibility", "compatibilityLevel", "normalize"])?;
    let own = subject.own.config.unwrap_or_default();
    let current = own.to_json("compatibility");
    // In Confluent's registry, null removes one setting.
    let is_removed = |name: &&str| body.get(name) == Some(&Value::Null) && !current[name].is_null();
    if let Some(name) = ["compatibility", "normalize"].into_iter().find(is_removed) {
        return Err(Code::NotPermitted.because(format!(
            "Null does not remove {name}; use DELETE, and set the rest again."
        )));
    }
    // A client may send back the response to a GET.
    let level = match &body["compatibility"] {
        Value::Null => &body["compatibilityLevel"],
        level => level,
    };
    let invalid = || {
        Code::InvalidCompatibility.because("compatibility must be NONE, BACKWARD, FORWARD or FULL; the last three may end in _TRANSITIVE.")
    };
    let config = Config {
        compatibility: from_value(upper_case(level)).map_err(|_| invalid())?,
        normalize: from_value(body["normalize"].clone())
            .map_err(|_| failure(422, "normalize must be true or false."))?,
    };
    if config == Config::default() {
        // Such a setting has passed the check above, so it already holds.
        let holds = body["validateNewSchemas"].is_boolean();
        return holds
            .then(|| json!({ "validateNewSchemas": false }))
            .ok_or_else(invalid);
    }
    request
        .leader()
        .run(Command::SetConfig {
            subject: subject.name,
            config: Some(config),
        })
        .await?;
    Ok(config.or(own).to_json("compatibility"))
}

pub(super) async fn set_mode(request: &Request<'_, impl Host>, subject: Subject) -> Result<Value> {
    let invalid = |_| {
        Code::InvalidMode.because("mode must be READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.")
    };
    let mode = Some(from_value(upper_case(&request.body["mode"])).map_err(invalid)?);
    check_known(&request.body, &["mode"])?;
    request
        .leader()
        .run(Command::SetMode {
            subject: subject.name,
            mode,
            force: request.flag("force"),
        })
        .await?;
    Ok(json!({ "mode": mode }))
}

pub(super) async fn delete_config(
    request: &Request<'_, impl Host>,
    subject: Subject,
) -> Result<Value> {
    let previous = effective(&subject);
    request
        .leader()
        .run(Command::SetConfig {
            subject: subject.name,
            config: None,
        })
        .await?;
    Ok(previous)
}

pub(super) async fn delete_mode(
    request: &Request<'_, impl Host>,
    subject: Subject,
) -> Result<Value> {
    if subject.name.is_empty() {
        request.reject(&["recursive"])?;
    }
    let previous = json!({ "mode": subject.mode() });
    request
        .leader()
        .run(Command::SetMode {
            subject: subject.name,
            mode: None,
            force: false,
        })
        .await?;
    Ok(previous)
}

/// To ignore a setting would break a rule that its sender relies on.
fn check_known(body: &Value, known: &[&str]) -> Result<()> {
    let first = unsupported_settings(body, known).next();
    first.map_or(Ok(()), |name| Err(unsupported(name)))
}

fn check_set(
    request: &Request<'_, impl Host>,
    subject: &Subject,
    is_set: bool,
    code: Code,
) -> Result<()> {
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
