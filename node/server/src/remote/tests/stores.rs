//! The ways in which S3 servers differ and fail.

use rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer};

use super::{
    server::{KEYS, Server, open_with, read_request, response},
    *,
};

const UNIT: Duration = Duration::from_micros(10);

#[test]
fn listings_are_read_in_any_namespace() {
    let google = "<?xml version='1.0' encoding='UTF-8'?><ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>\
        <Prefix/><IsTruncated>false</IsTruncated><Contents><Key>p/a/d</Key><Generation>1</Generation></Contents></ListBucketResult>";
    let prefixed = "<s:ListBucketResult xmlns:s='urn:s'><s:EncodingType>url</s:EncodingType>\
        <s:Contents><s:Key>p%2Fa%2Fd</s:Key></s:Contents></s:ListBucketResult>";
    let empty = "<ListBucketResult><NextContinuationToken>x&amp;&#43;</NextContinuationToken></ListBucketResult>";
    let server = Server::start(&[google, empty, prefixed].map(|it| ("200 OK", it)));
    for _ in 0..2 {
        assert_eq!(server.store().perform(&list("")), ok("a/d\n"));
    }
    assert!(server.requests()[2].contains("continuation-token=x%26%2B&"));
    let without_token = google.replace("false", "true");
    let cut = google.trim_end_matches("</ListBucketResult>");
    for body in ["", "<html/>", cut, &without_token] {
        assert!(mock(&[("200 OK", body)]).perform(&list("")).is_err());
    }
}

#[test]
fn errors_explain_a_wrong_region_and_hide_the_request() {
    let error = |head, fields: &str| {
        let store = mock(&[(head, &format!("<Error>{fields}</Error>"))]);
        store.perform(&list("")).unwrap_err().to_string()
    };
    assert_eq!(
        error(
            "400 Bad",
            "<Code>C</Code><Message>not &apos;a&apos;</Message><Region>b</Region>"
        ),
        "HTTP 400 C: not 'a'; the bucket's region is b"
    );
    assert_eq!(
        error(
            "301 Moved\r\nx-amz-bucket-region: b",
            "<Endpoint>e</Endpoint>"
        ),
        "HTTP 301; the bucket's region is b; its endpoint is e"
    );
    let signature = "0f".repeat(32);
    let quote = format!(
        "<Message>GET\n/?X-Amz-Signature=1 {signature} a%2Fb</Message><StringToSign>s</StringToSign>"
    );
    assert_eq!(
        error("403 No", &quote),
        "HTTP 403: GET [hidden] [hidden] [hidden]"
    );
    let long = format!("<Message>{}</Message>", "é ".repeat(5000));
    assert!(error("403 No", &long).len() < 500);
}

#[test]
fn a_batch_outlasts_throttling() {
    let slow_down = " \n<?xml version='1.0'?><Error><Code>SlowDown</Code></Error>";
    for throttle in [
        ("503 Slow Down", slow_down),
        ("429 Too Many", ""),
        ("200 OK", slow_down),
        ("200 OK", "<Error><Code>InternalError</Code></Error>"),
    ] {
        let mut responses = [throttle, ("500 Oops", "")].repeat(12);
        responses.push(("200 OK", "<CopyObjectResult></CopyObjectResult>"));
        let store = Server::start(&responses).store();
        assert_eq!(store.perform_batch(vec![copy("a", "b")], UNIT), [ok("")]);
    }
}

#[test]
fn a_batch_gives_up_on_a_denial_or_a_wrong_address() {
    let denial = "<Error><Code>AccessDenied</Code></Error>";
    for rejection in [
        ("403 No", denial),
        ("200 OK", denial),
        ("503 No", "<html/>"),
    ] {
        let server = Server::start(&[rejection; 6]);
        assert!(server.store().perform_batch(vec![copy("a", "b")], UNIT)[0].is_err());
        assert_eq!(server.requests().len(), 5);
    }
}

#[test]
fn a_large_transfer_gets_time_for_its_size() {
    let timeouts = s3::timeouts(200_000_000);
    assert!(timeouts.total.as_secs() > 750 && timeouts.idle.as_secs() == 30);
}

#[test]
#[expect(deprecated, reason = "ring is the provider that TLS already links")]
fn a_ca_bundle_decides_which_server_is_trusted() {
    let generate = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (own, other) = (generate(), generate());
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config =
        ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key);
    let config = Arc::new(config.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for socket in listener.incoming().take(2) {
            let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = StreamOwned::new(connection, socket.unwrap());
            if read_request(&mut stream).is_some() {
                stream.write_all(response("200 OK", "").as_bytes()).unwrap();
            }
        }
    });
    let bundle = tempfile::NamedTempFile::new().unwrap();
    let open = |pem: &str| {
        fs::write(&bundle, pem).unwrap();
        let path = bundle.path().to_str().unwrap();
        open_with(&url, &[KEYS[0], KEYS[1], ("AWS_CA_BUNDLE", path)])
    };
    assert_eq!(open(&own.cert.pem()).unwrap().perform(&put("a")), ok(""));
    let untrusted = open(&other.cert.pem()).unwrap().perform(&put("a"));
    assert!(untrusted.unwrap_err().to_string().contains("certificate"));
    assert!(open("").unwrap_err().starts_with("AWS_CA_BUNDLE"));
}
