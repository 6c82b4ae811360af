mod roles;
mod server;
mod stores;

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader},
    net::TcpListener,
    ops::Range,
    os::unix::fs::MetadataExt as _,
    time::SystemTime,
};

use bytes::Bytes;

use super::*;

fn variables(name: &str) -> Option<String> {
    matches!(name, "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY").then(|| "hunter2".to_owned())
}

fn open(url: &str, endpoint: &str) -> Result<ObjectStore, String> {
    let properties = [(ENABLE, "true"), (URL, url), (s3::ENDPOINT, endpoint)];
    let properties =
        OverrideMap::from(properties.map(|(name, value)| (name.to_owned(), value.to_owned())));
    ObjectStore::with_variables(&properties, &variables).map(Option::unwrap)
}

/// Serves only one connection, so the store must reuse it. Requests must have no body.
fn mock(responses: &[(&str, &str)]) -> ObjectStore {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let responses: Vec<String> = responses
        .iter()
        .map(|(head, body)| {
            format!(
                "HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
        })
        .collect();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        for response in responses {
            assert!(
                BufReader::new(&stream)
                    .lines()
                    .any(|line| line.unwrap().is_empty())
            );
            stream.write_all(response.as_bytes()).unwrap();
        }
    });
    open("s3://bucket/p", &endpoint).unwrap()
}

fn put(key: &str) -> StoreOp {
    StoreOp::Put {
        key: key.into(),
        parts: vec!["012".into(), "345".into()],
    }
}

fn get(key: &str, range: Range<u64>) -> StoreOp {
    StoreOp::Get {
        key: key.into(),
        range,
    }
}

fn list(after: &str) -> StoreOp {
    StoreOp::List {
        prefix: "a/".into(),
        after: after.into(),
    }
}

fn copy(from: &str, to: &str) -> StoreOp {
    StoreOp::Copy {
        from: from.into(),
        to: to.into(),
    }
}

fn ok(text: &'static str) -> StoreResult {
    Ok(Bytes::from(text))
}

#[test]
fn a_directory_meets_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    let store = open(&format!("file://{}", root.display()), "").unwrap();
    let delete = || StoreOp::Delete {
        key: "a/b/c".into(),
    };
    assert_eq!(store.perform(&list("")), ok(""));
    let results = store.perform_all(vec![put("a/b/c"), get("x", 0..1), put("a/b-")]);
    assert_eq!(results, [ok(""), Err(StoreError::Missing), ok("")]);
    assert_eq!(fs::metadata(root.join("a/b-")).unwrap().mode() & 0o007, 0);
    let [stale, fresh] = [1, 2].map(|n| root.join(format!("a/{}{n}", directory::TEMP_PREFIX)));
    File::create(&stale)
        .unwrap()
        .set_modified(SystemTime::UNIX_EPOCH)
        .unwrap();
    File::create(&fresh).unwrap();
    for (op, expected) in [
        (get("a/b/c", 2..4), ok("23")),
        (get("a/b/c", 7..9), ok("")),
        (copy("a/b/c", "a/d"), ok("")),
        (copy("a/b/c", "a/d"), ok("")),
        (list(""), ok("a/b-\na/b/c\na/d\n")),
        (list("a/b/a"), ok("a/b/c\na/d\n")),
        (list("a/d"), ok("")),
        (delete(), ok("")),
        (delete(), ok("")),
        (copy("a/b/c", "a/d"), Err(StoreError::Missing)),
        (get("a/d", 4..9), ok("45")),
        (put("a/../x"), Err(failed("invalid key or range"))),
    ] {
        assert_eq!(store.perform(&op), expected, "{op:?}");
    }
    assert!(fresh.exists() && !stale.exists());

    for n in 0..directory::PAGE_KEYS {
        File::create(root.join(format!("a/b/{n:03}"))).unwrap();
    }
    assert!(store.perform(&list("")).unwrap().ends_with(b"a/b/998\n"));
    assert_eq!(store.perform(&list("a/b/998")), ok("a/b/999\na/d\n"));

    fs::remove_dir_all(root).unwrap();
    for op in [put("a/d"), get("a/d", 0..1), list(""), delete()] {
        assert!(matches!(store.perform(&op), Err(StoreError::Failed(_))));
    }
}

#[test]
fn s3_errors_have_the_status_and_code_but_no_key() {
    for (op, status, code, expected) in [
        (
            get("a", 0..1),
            "403 Forbidden",
            "AccessDenied",
            failed("HTTP 403 AccessDenied: [hidden]"),
        ),
        (
            get("a", 0..1),
            "404 Not Found",
            "NoSuchBucket",
            failed("HTTP 404 NoSuchBucket: [hidden]"),
        ),
        (
            get("a", 0..1),
            "404 Not Found",
            "NoSuchKey",
            StoreError::Missing,
        ),
        (
            copy("a", "b"),
            "200 OK",
            "SlowDown",
            failed("HTTP 200 SlowDown: [hidden]"),
        ),
    ] {
        let body = format!("<Error><Code>{code}</Code><Message>hunter2</Message></Error>");
        let store = mock(&[(status, body.as_str())]);
        assert_eq!(store.perform(&op), Err(expected));
        assert!(!format!("{store:?}").contains("hunter2"));
    }
}

#[test]
fn s3_reads_return_only_the_requested_range() {
    let partial = ("206 Partial\r\ncontent-range: bytes 2-3/6", "23");
    let store = mock(&[partial, ("200 OK", "012345")]);
    assert_eq!(store.perform(&get("a", 2..4)), ok("23"));
    assert_eq!(store.perform(&get("a", 2..4)), ok("23"));
    assert!(mock(&[partial]).perform(&get("a", 1..3)).is_err());
    assert!(mock(&[partial]).perform(&get("a", 2..5)).is_err());
    assert_eq!(mock(&[("416 Range", "")]).perform(&get("a", 7..9)), ok(""));
}

#[test]
fn an_s3_listing_continues_after_foreign_keys() {
    let [foreign, own] = ["p/a/b c", "p/a/d"].map(|key| {
        format!(
            "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Contents><Key>{key}</Key></Contents>\
             <NextContinuationToken>next</NextContinuationToken></ListBucketResult>"
        )
    });
    let store = mock(&[("200 OK", foreign.as_str()), ("200 OK", own.as_str())]);
    assert_eq!(store.perform(&list("")), ok("a/d\n"));
}

#[test]
fn passwords_in_urls_are_rejected_and_not_shown() {
    for (url, endpoint) in [
        ("s3://me:hunter2@bucket", ""),
        ("s3://bucket", "http://me:hunter2@localhost"),
    ] {
        assert!(!open(url, endpoint).unwrap_err().contains("hunter2"));
    }
}

#[test]
fn a_credentials_file_overrides_variables_and_can_change() {
    assert!(credentials::Source::find(&OverrideMap::new(), &|_| None).is_err());
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "[default]\r\naws_access_key_id = old\n# aws_access_key_id=no\naws_secret_access_key=s\n\
                aws_session_token = t== ; comment\n[other]\naws_access_key_id=no";
    fs::write(&file, text).unwrap();
    let properties = OverrideMap::from([(
        credentials::FILE.to_owned(),
        file.path().display().to_string(),
    )]);
    let source = credentials::Source::find(&properties, &variables).unwrap();
    let old = source.load(&http::Client::default()).unwrap();
    assert_eq!(
        (old.key(), old.secret(), old.token()),
        ("old", "s", Some("t=="))
    );
    fs::write(&file, format!("\u{feff}{}", text.replace("old", "new"))).unwrap();
    assert_eq!(source.load(&http::Client::default()).unwrap().key(), "new");
}
