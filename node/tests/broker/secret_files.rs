//! Passwords and keys in files, as editors and shells save them.

use std::{fs, process::Command};

use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    paths::binary,
    security::{Certificates, PASSWORD, login},
};

const PROVIDERS: &str = "config.providers=dir,env
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";

fn utf16(text: &str) -> Vec<u8> {
    let marked = format!("\u{feff}{text}");
    marked.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_password_means_the_same_however_its_file_was_saved() {
    let files = Certificates::generate();
    let dir = files.directory();
    let forms: [Vec<u8>; 6] = [
        PASSWORD.into(),
        format!("{PASSWORD}\n").into(),
        format!("{PASSWORD}\r\n \r\n").into(),
        format!("{PASSWORD}\r").into(),
        format!("\u{feff}{PASSWORD}\r\n").into(),
        utf16(&format!("{PASSWORD}\r\n")),
    ];
    let placeholder = |form: usize| format!("${{dir:{}:{form}}}", dir.display());
    let mut users = vec!["SCRAM-SHA-512=[name=variable,password=${env:SECRET}]".to_owned()];
    for (form, bytes) in forms.iter().enumerate() {
        fs::write(dir.join(form.to_string()), bytes).unwrap();
        let password = placeholder(form);
        users.push(format!("SCRAM-SHA-512=[name=u{form},password={password}]"));
    }
    let [address] = free_ports();
    let settings = format!(
        "{PROVIDERS}node.id=1\nlisteners=SASL_PLAINTEXT://{address}\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
         seedlog.scram.initial.users={}",
        users.join(",")
    );
    let mut site = Site::with(&dir.join("node"), address, &settings);
    site.set_environment(&[("SECRET", format!("\u{feff}{PASSWORD}\r\n").into())]);
    let _node = site.start();
    let client = |user: &str, password: &str| {
        let login = login("SCRAM-SHA-512", user, password);
        format!("{PROVIDERS}security.protocol=SASL_PLAINTEXT\n{login}")
    };
    let logs_in =
        |user: &str, password: &str| files.run(address, &client(user, password), "topic list", "");

    logs_in("variable", PASSWORD).unwrap();
    for form in 0..forms.len() {
        logs_in(&format!("u{form}"), PASSWORD).unwrap();
        logs_in("u0", &placeholder(form)).unwrap();

        let path = dir.join(form.to_string());
        for (user, flags) in [("piped", &[][..]), ("named", &["--password-file"])] {
            let user = format!("{user}{form}");
            let mut command = Command::new(binary());
            command
                .args(["user", "set", &user, "-b", &address.to_string()])
                .env(
                    "SEEDLOG_COMMAND_CONFIG",
                    files.file(&client("u0", PASSWORD)),
                )
                .stdin(fs::File::open(&path).unwrap());
            for flag in flags {
                command.arg(flag).arg(&path);
            }
            assert!(command.output().unwrap().status.success(), "{user}");
            wait_until(&user, || logs_in(&user, PASSWORD).is_ok());
        }
    }
    assert!(logs_in("u0", "wrong").is_err());
    let missing = logs_in("u0", &placeholder(forms.len())).unwrap_err();
    assert!(missing.contains("cannot resolve"), "{missing}");
}

#[test]
fn pem_files_may_be_saved_on_windows() {
    let files = Certificates::generate();
    let dir = files.directory();
    let [address] = free_ports();
    let client = files.client("SSL", "");
    let (key_store, ca) = (dir.join("windows.pem"), dir.join("ca.pem"));
    let settings = format!(
        "node.id=1\nlisteners=SSL://{address}\nssl.keystore.location={}",
        key_store.display()
    );
    let site = Site::with(&dir.join("node"), address, &settings);
    let [identity, authority] = [dir.join("node.pem"), ca.clone()]
        .map(|path| fs::read_to_string(path).unwrap().replace('\n', "\r\n"));
    let marked: fn(&str) -> Vec<u8> = |text| format!("\u{feff}{text}").into();

    for encode in [marked, utf16] {
        fs::write(&key_store, encode(&identity)).unwrap();
        fs::write(&ca, encode(&authority)).unwrap();
        let node = site.start();
        files.run(address, &client, "topic list", "").unwrap();
        assert!(node.stop().success());
    }
}
