//! An OAuth issuer on loopback: `/keys` serves its key set, and `/token` the client credentials grant.
//!
//! The client id is the token's subject. The ids of [`FLAWED`] get a token with that flaw instead, and so does `/token/FLAW`.

use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    process::Command,
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::SystemTime,
};

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use ring::{
    hmac,
    rand::SystemRandom,
    rsa::PublicKeyComponents,
    signature::{self, EcdsaKeyPair, KeyPair as _, RsaKeyPair},
};
use serde_json::{Value, json};

use crate::security::PASSWORD;

/// Client ids whose tokens must not log in, each with the cause in the broker's log.
pub const FLAWED: [(&str, &str); 7] = [
    ("expired", "has expired"),
    ("foreign", "no key of the issuer"),
    ("forged", "signature is invalid"),
    ("unsigned", "unsigned"),
    ("confused", "unsupported algorithm"),
    ("wrong-audience", "expected.audience"),
    ("wrong-issuer", "expected.issuer"),
];

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearer";

#[derive(Debug)]
pub enum Key {
    Ec(EcdsaKeyPair),
    Rsa(RsaKeyPair),
}

impl Key {
    pub fn ec() -> Self {
        let (algorithm, random) = (
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            SystemRandom::new(),
        );
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key");
        Self::Ec(EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).expect("a key"))
    }

    /// Needs `openssl`.
    pub fn rsa() -> Self {
        let script = "openssl genrsa 2048 | openssl pkcs8 -topk8 -nocrypt -outform DER";
        let output = Command::new("sh").args(["-c", script]).output();
        Self::Rsa(RsaKeyPair::from_pkcs8(&output.expect("sh starts").stdout).expect("a key"))
    }

    fn public(&self, id: usize) -> Value {
        let mut key = match self {
            Self::Ec(pair) => {
                let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
                json!({ "kty": "EC", "alg": "ES256", "crv": "P-256", "x": encode(x), "y": encode(y) })
            }
            Self::Rsa(pair) => {
                let parts = PublicKeyComponents::<Vec<u8>>::from(pair.public());
                json!({ "kty": "RSA", "alg": "RS256", "n": encode(parts.n), "e": encode(parts.e) })
            }
        };
        (key["kid"], key["use"]) = (id.to_string().into(), "sig".into());
        key
    }

    fn sign(&self, message: &[u8]) -> Vec<u8> {
        let random = SystemRandom::new();
        match self {
            Self::Ec(pair) => pair
                .sign(&random, message)
                .expect("a signature")
                .as_ref()
                .to_vec(),
            Self::Rsa(pair) => {
                let mut signed = vec![0; pair.public().modulus_len()];
                let result = pair.sign(&signature::RSA_PKCS1_SHA256, &random, message, &mut signed);
                result.map(|()| signed).expect("a signature")
            }
        }
    }
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

#[derive(Debug)]
pub struct State {
    key: Key,
    key_id: usize,
    stranger: Key,
    /// Every request gets status 503.
    pub is_down: bool,
    pub lifetime_seconds: u64,
    pub tokens_issued: usize,
}

impl State {
    /// Withdraws the key, and signs with another.
    pub fn rotate(&mut self, key: Key) {
        (self.key, self.key_id) = (key, self.key_id + 1);
    }

    /// The set also has entries that a broker must skip.
    pub fn keys(&self) -> String {
        let secret = json!({ "kty": "oct", "kid": "shared", "k": encode(PASSWORD) });
        json!({ "keys": [{ "kty": "future" }, secret, self.key.public(self.key_id)] }).to_string()
    }

    pub fn token(&mut self, client: &str) -> String {
        self.tokens_issued += 1;
        let now = SystemTime::UNIX_EPOCH
            .elapsed()
            .expect("the clock is past 1970")
            .as_secs();
        let public = self.key.public(self.key_id);
        let mut header = json!({ "alg": public["alg"], "kid": public["kid"], "typ": "JWT" });
        let mut claims = json!({ "sub": client, "client_id": client, "iss": "tests", "aud": ["kafka"], "iat": now, "exp": now + self.lifetime_seconds });
        match client {
            "expired" => (claims["iat"], claims["exp"]) = ((now - 900).into(), (now - 600).into()),
            "many-groups" => claims["groups"] = vec!["g".repeat(36); 3_200].into(),
            "foreign" => header["kid"] = "stranger".into(),
            "unsigned" => header["alg"] = "none".into(),
            "confused" => header["alg"] = "HS256".into(),
            "wrong-audience" => claims["aud"] = "web".into(),
            "wrong-issuer" => claims["iss"] = "others".into(),
            _ => {}
        }
        let message = format!(
            "{}.{}",
            encode(header.to_string()),
            encode(claims.to_string())
        );
        let signature = match client {
            "foreign" | "forged" => self.stranger.sign(message.as_bytes()),
            // Java's client would not send a token with an empty signature.
            "unsigned" => vec![0],
            "confused" => {
                let key = hmac::Key::new(hmac::HMAC_SHA256, public.to_string().as_bytes());
                hmac::sign(&key, message.as_bytes()).as_ref().to_vec()
            }
            _ => self.key.sign(message.as_bytes()),
        };
        format!("{message}.{}", encode(signature))
    }
}

/// Serves until the process exits.
#[derive(Debug)]
pub struct Issuer {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Issuer {
    pub fn start(key: fn() -> Key) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let state = Arc::new(Mutex::new(State {
            key: key(),
            key_id: 1,
            stranger: key(),
            is_down: false,
            lifetime_seconds: 600,
            tokens_issued: 0,
        }));
        let (address, shared) = (
            listener.local_addr().expect("an address"),
            Arc::clone(&state),
        );
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _client_is_gone = serve(&stream, &shared);
            }
        });
        Self { address, state }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the issuer does not panic")
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }

    /// The settings of a listener, named in lower case, as Kafka needs them.
    pub fn broker_settings(&self, listener: &str) -> String {
        let prefix = format!("listener.name.{listener}.oauthbearer.");
        format!(
            "listener.name.{listener}.sasl.enabled.mechanisms=OAUTHBEARER\n\
             {prefix}sasl.jaas.config={MODULE}LoginModule required;\n\
             {prefix}sasl.server.callback.handler.class={MODULE}ValidatorCallbackHandler\n\
             sasl.oauthbearer.jwks.endpoint.url={}\n\
             sasl.oauthbearer.expected.issuer=tests\nsasl.oauthbearer.expected.audience=kafka\n",
            self.url("keys")
        )
    }

    /// Client properties with Java's names, without `security.protocol`.
    pub fn login(&self, client: &str) -> String {
        format!(
            "sasl.mechanism=OAUTHBEARER\nsasl.jaas.config={MODULE}LoginModule required;\n\
             sasl.login.callback.handler.class={MODULE}LoginCallbackHandler\nsasl.oauthbearer.token.endpoint.url={}\n\
             sasl.oauthbearer.client.credentials.client.id={client}\nsasl.oauthbearer.client.credentials.client.secret={PASSWORD}\n",
            self.url("token")
        )
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| {
        let mut fields = head.iter().filter_map(|line| line.split_once(": "));
        fields.find_map(|(found, value)| found.eq_ignore_ascii_case(name).then_some(value))
    };
    let mut form = String::new();
    let length = header("content-length").and_then(|text| text.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut form)?;
    let credentials =
        header("authorization").and_then(|text| STANDARD.decode(text.strip_prefix("Basic ")?).ok());
    let credentials = String::from_utf8(credentials.unwrap_or_default()).unwrap_or_default();
    let path = head.first().and_then(|line| line.split(' ').nth(1));
    let flaw = path.and_then(|path| path.strip_prefix("/token/"));
    let mut state = state.lock().expect("the issuer does not panic");
    let (status, body) = match credentials.split_once(':') {
        _ if state.is_down => (503, String::new()),
        _ if path == Some("/keys") => (200, state.keys()),
        Some((client, PASSWORD)) if form.contains("grant_type=client_credentials") => (
            200,
            json!({ "access_token": state.token(flaw.unwrap_or(client)), "token_type": "Bearer" })
                .to_string(),
        ),
        _ => (401, json!({ "error": "invalid_client" }).to_string()),
    };
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {status} -\r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )
}
