//! `seedlog.scram.initial.users`: the credentials of a new cluster, in the syntax of `kafka-storage format --add-scram`.

use std::collections::BTreeMap;

use super::{Credential, ITERATIONS, Mechanism, Scram, generator, messages::decode, scram::nonce};
use crate::config::OverrideMap;

pub(super) const PROPERTY: &str = "seedlog.scram.initial.users";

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
}

/// Derives the configured credentials. A broker does not start with a malformed value.
pub(crate) fn initial_users(
    properties: &OverrideMap,
    seed: [u8; 32],
) -> Vec<(String, Scram, Credential)> {
    let Some(Ok(users)) = properties.get(PROPERTY).map(|text| parse(text)) else {
        return Vec::new();
    };
    let mut rng = generator(seed, "initial salts");
    let derive = |User {
                      name,
                      scram,
                      salt,
                      iterations,
                      password,
                  }: User<'_>| {
        let salt = salt.unwrap_or_else(|| nonce(&mut rng).into_bytes());
        let salted = match password {
            Password::Clear(password) => scram.salted_password(password, &salt, iterations),
            Password::Salted(salted) => salted,
        };
        (
            name.to_owned(),
            scram,
            scram.credential(&salted, &salt, iterations),
        )
    };
    users.into_iter().map(derive).collect()
}

pub(super) fn parse(mut text: &str) -> Result<Vec<User<'_>>, &'static str> {
    let mut users = Vec::new();
    loop {
        text = text.trim_start_matches(|next: char| next == ',' || next.is_whitespace());
        if text.is_empty() {
            return Ok(users);
        }
        users.push(next_user(&mut text).ok_or(FORM)?);
    }
}

fn next_user<'a>(text: &mut &'a str) -> Option<User<'a>> {
    let (mechanism, mut rest) = text.split_once("=[")?;
    let Ok(Mechanism::Scram(scram)) = Mechanism::parse(mechanism) else {
        return None;
    };
    let mut fields = BTreeMap::new();
    *text = loop {
        let (name, tail) = rest.split_once('=')?;
        let (value, tail) = match tail.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => tail.split_at(tail.find([',', ']'])?),
        };
        if value.is_empty() || fields.insert(name.trim(), value).is_some() {
            return None;
        }
        match tail.strip_prefix(']') {
            Some(after) => break after,
            None => rest = tail.strip_prefix(',')?,
        }
    };
    let salt = match fields.remove("salt") {
        Some(salt) => Some(decode(salt)?),
        None => None,
    };
    let user = User {
        name: fields.remove("name")?,
        scram,
        iterations: fields
            .remove("iterations")
            .map_or(Some(*ITERATIONS.start()), |count| count.parse().ok())?,
        password: match fields.remove("password") {
            Some(password) => Password::Clear(password),
            None => Password::Salted(decode(
                fields.remove("saltedpassword").filter(|_| salt.is_some())?,
            )?),
        },
        salt,
    };
    (fields.is_empty() && ITERATIONS.contains(&user.iterations)).then_some(user)
}
