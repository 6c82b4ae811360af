//! The services that issue temporary credentials. None is contacted unless a variable or a setting asks for it.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::Path,
    time::Duration,
};

use rusty_s3::Credentials;
use seedlog_core::config::OverrideMap;
use seedlog_net::text_file;
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use ureq::{
    AsSendBody,
    http::{Request, Uri, request::Builder},
};

use super::{INSTANCE_ROLE, lease::Lease};
use crate::remote::{
    Variables,
    failure::Failure,
    flag,
    http::{Client, Timeouts, read_text},
    s3,
    xml::Document,
};

const TIMEOUTS: Timeouts = Timeouts::fixed(Duration::from_secs(10));
const RESPONSE_BYTES_MAX: u64 = 64 << 10;
const ECS_AGENT: IpAddr = IpAddr::V4(Ipv4Addr::new(169, 254, 170, 2));
const CONTAINER_AGENTS: [IpAddr; 3] = [
    ECS_AGENT,
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];
const METADATA_SERVICE: &str = "http://169.254.169.254";

pub(in crate::remote) enum Issuer {
    WebIdentity {
        url: Uri,
        role: String,
        session: String,
        token_file: String,
    },
    Container {
        url: Uri,
        token_file: Option<String>,
        token: Option<String>,
    },
    Instance(Uri),
}

impl Issuer {
    pub(super) fn find(
        properties: &OverrideMap,
        variables: Variables<'_>,
    ) -> Result<Option<Self>, String> {
        if let Some(token_file) = variables("AWS_WEB_IDENTITY_TOKEN_FILE") {
            return Ok(Some(Self::WebIdentity {
                url: sts_url(&s3::region(properties, variables)?, variables)?,
                role: variables("AWS_ROLE_ARN")
                    .ok_or("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")?,
                session: variables("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "seedlog".to_owned()),
                token_file,
            }));
        }
        if let Some(url) = container_url(variables)? {
            return Ok(Some(Self::Container {
                url,
                token_file: variables("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
                token: variables("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            }));
        }
        let name = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        let endpoint = variables(name);
        if !flag(properties, INSTANCE_ROLE).unwrap_or_else(|| endpoint.is_some()) {
            return Ok(None);
        }
        if variables("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"))
        {
            return Err(
                "no S3 credentials: AWS_EC2_METADATA_DISABLED forbids the instance role".to_owned(),
            );
        }
        let url = parse_url(name, endpoint.as_deref().unwrap_or(METADATA_SERVICE))?;
        Ok(Some(Self::Instance(url)))
    }

    pub(super) fn fetch(&self, client: &Client) -> Result<Lease, Failure> {
        let (source, lease) = match self {
            Self::WebIdentity {
                url,
                role,
                session,
                token_file,
            } => (
                "web identity",
                assume_role(client, url, role, session, token_file),
            ),
            Self::Container {
                url,
                token_file,
                token,
            } => (
                "container credentials",
                fetch_from_agent(client, url, token_file.as_deref(), token.as_deref()),
            ),
            Self::Instance(url) => ("instance role", fetch_from_instance(client, url)),
        };
        lease.map_err(|failure| failure.of_source(source))
    }
}

fn sts_url(region: &str, variables: Variables<'_>) -> Result<Uri, String> {
    for name in ["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"] {
        if let Some(url) = variables(name) {
            return parse_url(name, &url);
        }
    }
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    parse_url(
        "AWS_REGION",
        &format!("https://sts.{region}.amazonaws.com{suffix}"),
    )
}

fn container_url(variables: Variables<'_>) -> Result<Option<Uri>, String> {
    let name = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
    if let Some(path) = variables(name) {
        // Anything else would become part of the host.
        if !path.starts_with('/') {
            return Err(format!("{name}: expected a path that starts with /"));
        }
        return parse_url(name, &format!("http://{ECS_AGENT}{path}")).map(Some);
    }
    let name = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    let Some(url) = variables(name) else {
        return Ok(None);
    };
    let url = parse_url(name, &url)?;
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = |address: IpAddr| address.is_loopback() || CONTAINER_AGENTS.contains(&address);
    if url.scheme_str() == Some("https") || host == "localhost" || host.parse().is_ok_and(is_local)
    {
        return Ok(Some(url));
    }
    Err(format!(
        "{name}: expected https, a loopback address, or the address of the ECS or EKS agent"
    ))
}

fn parse_url(name: &str, text: &str) -> Result<Uri, String> {
    text.parse::<Uri>()
        .ok()
        .filter(|url| matches!(url.scheme_str(), Some("http" | "https")))
        .filter(|url| url.authority().is_some_and(|it| !it.as_str().contains('@')))
        .ok_or_else(|| format!("{name}: expected an http[s] URL with no user or password"))
}

fn assume_role(
    client: &Client,
    url: &Uri,
    role: &str,
    session: &str,
    token_file: &str,
) -> Result<Lease, Failure> {
    let token = read_token(token_file)?;
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("Action", "AssumeRoleWithWebIdentity")
        .append_pair("Version", "2011-06-15")
        .append_pair("RoleArn", role)
        .append_pair("RoleSessionName", session)
        .append_pair("WebIdentityToken", &token)
        .finish();
    let request = Request::post(url).header("content-type", "application/x-www-form-urlencoded");
    let response = Document::parse(&call(client, request, form, &token)?).unwrap_or_default();
    let fields = [
        "/AccessKeyId",
        "/SecretAccessKey",
        "/SessionToken",
        "/Expiration",
    ];
    lease(fields.map(|path| response.text(path)))
}

fn fetch_from_agent(
    client: &Client,
    url: &Uri,
    token_file: Option<&str>,
    token: Option<&str>,
) -> Result<Lease, Failure> {
    let from_file = token_file.map(read_token).transpose()?;
    let token = from_file.as_deref().or(token);
    let mut request = Request::get(url);
    if let Some(token) = token {
        request = request.header("authorization", token);
    }
    json_lease(&call(client, request, (), token.unwrap_or_default())?)
}

/// Uses version 2 of the metadata service, and never falls back to requests without a token.
fn fetch_from_instance(client: &Client, url: &Uri) -> Result<Lease, Failure> {
    let base = format!("{}/latest", url.to_string().trim_end_matches('/'));
    let request = Request::put(format!("{base}/api/token"))
        .header("x-aws-ec2-metadata-token-ttl-seconds", "300");
    let token = call(client, request, "", "")?;
    let get = |role: &str| {
        let request = Request::get(format!("{base}/meta-data/iam/security-credentials/{role}"))
            .header("x-aws-ec2-metadata-token", token.trim());
        call(client, request, (), token.trim())
    };
    let roles = get("")?;
    let role = roles.lines().next().ok_or("the instance has no role")?;
    json_lease(&get(role)?)
}

/// Read for each renewal, since Kubernetes rotates the file.
fn read_token(path: &str) -> Result<String, Failure> {
    match text_file::read_text(Path::new(path)) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(Failure::Other(format!("cannot read {path}: {error}"))),
    }
}

fn call(
    client: &Client,
    request: Builder,
    body: impl AsSendBody,
    secret: &str,
) -> Result<String, Failure> {
    let (head, body) = client.send(request, body, TIMEOUTS)?.into_parts();
    let text = read_text(body, RESPONSE_BYTES_MAX)?;
    if head.status.is_success() {
        return Ok(text);
    }
    let body = Document::parse(&text).unwrap_or_default();
    Err(Failure::rejection(
        head.status.as_u16(),
        &body,
        None,
        &[secret],
    ))
}

fn json_lease(text: &str) -> Result<Lease, Failure> {
    let response: Value = serde_json::from_str(text).unwrap_or_default();
    let fields = ["AccessKeyId", "SecretAccessKey", "Token", "Expiration"];
    lease(fields.map(|name| response[name].as_str()))
}

fn lease(fields: [Option<&str>; 4]) -> Result<Lease, Failure> {
    let [Some(key), Some(secret), Some(token), Some(expiry)] = fields else {
        return Err("the response has no temporary credentials".into());
    };
    let expiry = OffsetDateTime::parse(expiry, &Rfc3339)
        .map_err(|_| "the response has an invalid expiration")?;
    Ok(Lease {
        credentials: Credentials::new_with_token(key, secret, token),
        expiry: expiry.into(),
    })
}
