//! `seedlog.scram.initial.users`: the credentials of a new cluster, in the syntax of `kafka-storage format --add-scram`.

use std::collections::BTreeMap;

use seedlog_wire::properties::is_curly_quote;

use super::{
    Credential, ITERATIONS, Mechanism, Scram, generator,
    jaas::CURLY_QUOTES,
    messages::{decode, encode},
    scram::nonce,
};
use crate::config::{OverrideMap, broker_keys};

pub(super) const PROPERTY: &str = broker_keys::SEEDLOG_SCRAM_INITIAL_USERS.name();

const FORM: &str = "expected comma-separated entries such as SCRAM-SHA-256=[name=admin,password=SECRET]; quote a value that \
    contains a comma or bracket; optional fields are iterations (4096 to 16384), salt, and saltedpassword with salt (base64)";

pub(super) struct User<'a> {
    name: &'a str,
    scram: Scram,
    salt: Option<Vec<u8>>,
    iterations: u32,
    password: Password<'a>,
}

enum Password<'a> {
    Clear(&'a str),
    Salted(Vec<u8>),
    /// What a server keeps. It does not suffice to log in.
    Keys {
        stored: Vec<u8>,
        server: Vec<u8>,
    },
}

/// Derives the configured credentials. A broker does not start with a malformed value.
pub(crate) fn initial_users(
    properties: &OverrideMap,
    seed: [u8; 32],
) -> Vec<(String, Scram, Credential)> {
    let users = properties.get(PROPERTY).map(|text| derive(text, seed));
    users.and_then(Result::ok).unwrap_or_default()
}

/// Rewrites a value of the setting without its passwords, so that it may be stored.
///
/// # Errors
/// If the value is malformed.
pub fn without_passwords(text: &str, seed: [u8; 32]) -> Result<String, &'static str> {
    let users = derive(text, seed)?;
    let entries = (users.iter()).map(|(name, scram, it)| initial_user_entry(name, *scram, it));
    Ok(Vec::from_iter(entries).join(","))
}

/// Writes a credential as an entry of the setting.
pub(crate) fn initial_user_entry(name: &str, scram: Scram, credential: &Credential) -> String {
    let quote = if name.contains('"') { "" } else { "\"" };
    format!(
        "{}=[name={quote}{name}{quote},iterations={},salt={},storedkey={},serverkey={}]",
        Mechanism::Scram(scram).name(),
        credential.iterations,
        encode(&credential.salt),
        encode(&credential.stored_key),
        encode(&credential.server_key)
    )
}

fn derive(text: &str, seed: [u8; 32]) -> Result<Vec<(String, Scram, Credential)>, &'static str> {
    let mut rng = generator(seed, "initial salts");
    let derive = |user: User<'_>| {
        let (scram, iterations) = (user.scram, user.iterations);
        let salt = user.salt.unwrap_or_else(|| nonce(&mut rng).into_bytes());
        let of_salted = |salted: &[u8]| scram.credential(salted, &salt, iterations);
        let credential = match user.password {
            Password::Clear(text) => of_salted(&scram.salted_password(text, &salt, iterations)),
            Password::Salted(salted) => of_salted(&salted),
            Password::Keys { stored, server } => Credential {
                salt,
                stored_key: stored,
                server_key: server,
                iterations,
            },
        };
        (user.name.to_owned(), scram, credential)
    };
    Ok(parse(text)?.into_iter().map(derive).collect())
}

pub(super) fn parse(mut text: &str) -> Result<Vec<User<'_>>, &'static str> {
    let mut users = Vec::new();
    loop {
        text = text.trim_start_matches(|next: char| next == ',' || next.is_whitespace());
        if text.is_empty() {
            return Ok(users);
        }
        users.push(next_user(&mut text)?);
    }
}

fn next_user<'a>(text: &mut &'a str) -> Result<User<'a>, &'static str> {
    let (mechanism, mut rest) = text.split_once("=[").ok_or(FORM)?;
    let Ok(Mechanism::Scram(scram)) = Mechanism::parse(mechanism) else {
        return Err(FORM);
    };
    let mut fields = BTreeMap::new();
    *text = loop {
        let (name, tail) = rest.split_once('=').ok_or(FORM)?;
        let (value, tail) = match tail.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').ok_or(FORM)?,
            None if tail.starts_with(is_curly_quote) => return Err(CURLY_QUOTES),
            None => tail.split_at(tail.find([',', ']']).ok_or(FORM)?),
        };
        if value.is_empty() || fields.insert(name.trim(), value).is_some() {
            return Err(FORM);
        }
        match tail.strip_prefix(']') {
            Some(after) => break after,
            None => rest = tail.strip_prefix(',').ok_or(FORM)?,
        }
    };
    user(scram, fields).ok_or(FORM)
}

fn user<'a>(scram: Scram, mut fields: BTreeMap<&'a str, &'a str>) -> Option<User<'a>> {
    let salt = match fields.remove("salt") {
        Some(salt) => Some(decode(salt)?),
        None => None,
    };
    let key = |text: &str| decode(text).filter(|it| it.len() == scram.hash(&[]).len());
    let password = if let Some(password) = fields.remove("password") {
        Password::Clear(password)
    } else if salt.is_none() {
        return None;
    } else if let Some(salted) = fields.remove("saltedpassword") {
        Password::Salted(decode(salted)?)
    } else {
        Password::Keys {
            stored: key(fields.remove("storedkey")?)?,
            server: key(fields.remove("serverkey")?)?,
        }
    };
    let user = User {
        name: fields.remove("name")?,
        scram,
        iterations: fields
            .remove("iterations")
            .map_or(Some(*ITERATIONS.start()), |count| count.parse().ok())?,
        password,
        salt,
    };
    (fields.is_empty() && ITERATIONS.contains(&user.iterations)).then_some(user)
}
