//! Temporary credentials. Every store that performs an operation has a loopback issuer.

use super::{
    server::{KEYS, Server, open_with},
    *,
};
use crate::remote::credentials::INSTANCE_ROLE;

const JSON: &str = r#"{"AccessKeyId":"ASIA1","SecretAccessKey":"s","Token":"session","Expiration":"2999-01-01T00:00:00Z"}"#;
const STS: &str = "<AssumeRoleWithWebIdentityResponse xmlns='https://sts.amazonaws.com/doc/2011-06-15/'>\
    <AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
    <SessionToken>session</SessionToken><Expiration>2999-01-01T00:00:00.000Z</Expiration></Credentials>\
    </AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const METADATA: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";

fn file(text: &str) -> tempfile::TempPath {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    fs::write(&path, text).unwrap();
    path
}

/// The second request must use cached credentials.
fn assert_signs_with(key: &str, values: &[(&str, &str)]) {
    let bucket = Server::start(&[("200 OK", ""); 2]);
    let store = open_with(&bucket.url, values).unwrap();
    for _ in 0..2 {
        assert_eq!(store.perform(&put("a")), ok(""));
        let request = &bucket.requests()[0];
        assert!(request.contains(&format!("X-Amz-Credential={key}%2F")));
        assert_eq!(request.contains("Security-Token=session"), key == "ASIA1");
    }
}

#[test]
fn a_web_identity_is_exchanged_and_never_shown() {
    let denial = "<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>Bad j.w.t</Message></Error></ErrorResponse>";
    let sts = Server::start(&[("200 OK", STS), ("400 Bad", denial)]);
    let token = file("j.w.t\n");
    let values = [
        ("AWS_ENDPOINT_URL_STS", sts.url.as_str()),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
        ("AWS_ROLE_ARN", "arn:role/a"),
    ];
    assert_signs_with("ASIA1", &values);
    assert!(sts.requests()[0].ends_with(
        "\nAction=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=arn%3Arole%2Fa&RoleSessionName=seedlog&WebIdentityToken=j.w.t"
    ));
    assert_eq!(
        open_with(&sts.url, &values).unwrap().perform(&put("a")),
        Err(failed(
            "web identity: HTTP 400 InvalidIdentityToken: Bad [hidden]"
        ))
    );
    assert!(open_with(&sts.url, &values[..2]).is_err());
}

#[test]
fn a_container_agent_gets_the_token_or_rather_its_file() {
    let (agent, token) = (
        Server::start(&[("200 OK", JSON); 2]),
        file("\u{feff}filed\r\n"),
    );
    let values = [
        (FULL_URI, agent.url.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "fixed"),
        (
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            token.to_str().unwrap(),
        ),
    ];
    for (count, expected) in [(2, "fixed"), (3, "filed")] {
        assert_signs_with("ASIA1", &values[..count]);
        assert!(agent.requests()[0].contains(&format!("authorization: {expected}\r\n")));
    }
}

#[test]
fn an_instance_role_needs_a_session_token() {
    let missing = ("404 No", "<Error><Code>NoSuchKey</Code></Error>");
    let service = Server::start(&[
        ("200 OK", "t"),
        ("200 OK", "r\n"),
        ("200 OK", JSON),
        missing,
    ]);
    let values = [(METADATA, service.url.as_str()), (INSTANCE_ROLE, "true")];
    assert_signs_with("ASIA1", &values[..1]);
    let requests = service.requests();
    assert!(requests[0].starts_with("PUT /latest/api/token "));
    assert!(requests[2].starts_with("GET /latest/meta-data/iam/security-credentials/r "));
    assert!(requests[2].contains("x-aws-ec2-metadata-token: t\r\n"));
    let store = open_with(&service.url, &values).unwrap();
    assert_eq!(
        store.perform(&get("a", 0..1)),
        Err(failed("instance role: not found"))
    );
}

#[test]
fn issuers_come_last_and_only_on_request() {
    let service = Server::start(&[("200 OK", JSON)]);
    let issuer = (METADATA, service.url.as_str());
    let shared = file("[default]\naws_access_key_id=filed\naws_secret_access_key=s");
    let shared = ("AWS_SHARED_CREDENTIALS_FILE", shared.to_str().unwrap());
    assert_signs_with("hunter2", &[issuer, KEYS[0], KEYS[1]]);
    assert_signs_with("filed", &[issuer, shared]);
    for values in [
        &[][..],
        &[issuer, (INSTANCE_ROLE, "false")],
        &[issuer, ("AWS_EC2_METADATA_DISABLED", "true")],
        &[issuer, shared, ("AWS_PROFILE", "absent")],
    ] {
        let error = open_with(&service.url, values).unwrap_err();
        assert!(error.starts_with("no S3 credentials"), "{error}");
    }
    assert!(service.requests().is_empty());
}

/// Only parses the addresses.
#[test]
fn a_container_token_stays_on_the_host_unless_it_is_encrypted() {
    for (name, url, is_valid) in [
        (FULL_URI, "http://localhost/a", true),
        (FULL_URI, "http://[::1]:80/a", true),
        (FULL_URI, "https://agent.invalid/a", true),
        (FULL_URI, "http://127.0.0.1.invalid/a", false),
        (FULL_URI, "http://localhost@agent.invalid/a", false),
        (FULL_URI, "localhost", false),
        (
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
            ".invalid/a",
            false,
        ),
    ] {
        let store = open_with("http://127.0.0.1", &[(name, url)]);
        assert_eq!(store.is_ok(), is_valid, "{url}");
    }
}
