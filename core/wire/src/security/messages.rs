//! Parsers for the tokens of PLAIN (RFC 4616) and SCRAM (RFC 5802, section 7).

use base64::{Engine, engine::general_purpose::STANDARD};

/// Returns the authorization id, the user and the password.
pub fn plain(token: &str) -> Option<[&str; 3]> {
    let mut parts = token.split('\0');
    let fields = [parts.next()?, parts.next()?, parts.next()?];
    parts.next().is_none().then_some(fields)
}

/// Returns the authorization id and the rest of a first message. Kafka has no channel binding.
pub(super) fn gs2_header(token: &str) -> Option<(String, &str)> {
    match token.strip_prefix("n,")?.split_once(',')? {
        ("", rest) => Some((String::new(), rest)),
        (named, rest) => Some((unescape(named.strip_prefix("a=")?)?, rest)),
    }
}

pub struct ClientFirst<'a> {
    pub authorization_id: String,
    pub user: String,
    pub nonce: &'a str,
    pub is_delegation_token: bool,
    /// The part that the proofs cover.
    pub bare: &'a str,
}

impl<'a> ClientFirst<'a> {
    pub fn parse(token: &'a str) -> Option<Self> {
        let (authorization_id, bare) = gs2_header(token)?;
        let mut parts = bare.split(',');
        Some(Self {
            authorization_id,
            user: unescape(attribute(&mut parts, "n=")?)?,
            nonce: attribute(&mut parts, "r=").filter(|nonce| is_printable(nonce))?,
            is_delegation_token: parts
                .any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")),
            bare,
        })
    }
}

pub struct ServerFirst<'a> {
    pub nonce: &'a str,
    pub salt: Vec<u8>,
    pub iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub fn parse(token: &'a str) -> Option<Self> {
        let mut parts = token.split(',');
        Some(Self {
            nonce: attribute(&mut parts, "r=").filter(|nonce| is_printable(nonce))?,
            salt: decode(attribute(&mut parts, "s=")?)?,
            iterations: attribute(&mut parts, "i=")?.parse().ok()?,
        })
    }
}

pub struct ClientFinal<'a> {
    pub nonce: &'a str,
    pub proof: Vec<u8>,
    pub without_proof: &'a str,
}

impl<'a> ClientFinal<'a> {
    pub fn parse(token: &'a str) -> Option<Self> {
        let (without_proof, proof) = token.rsplit_once(",p=")?;
        let mut parts = without_proof.split(',');
        decode(attribute(&mut parts, "c=")?)?;
        Some(Self {
            nonce: attribute(&mut parts, "r=")?,
            proof: decode(proof)?,
            without_proof,
        })
    }
}

pub fn server_signature(token: &str) -> Option<Vec<u8>> {
    decode(attribute(&mut token.split(','), "v=")?)
}

fn attribute<'a>(parts: &mut impl Iterator<Item = &'a str>, prefix: &str) -> Option<&'a str> {
    parts.next()?.strip_prefix(prefix)
}

fn is_printable(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(super) fn escape(user: &str) -> String {
    user.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Option<String> {
    let user = name.replace("=2C", ",").replace("=3D", "=");
    (!user.is_empty() && !user.contains('\0') && escape(&user) == name).then_some(user)
}

pub fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

pub fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}
