use super::{
    jaas::Jaas,
    messages::{ClientFirst, decode, encode},
    *,
};

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

#[test]
fn proofs_match_the_example_of_rfc_7677() {
    let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let transcript = format!(
        "n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r={nonce}"
    );
    let (scram, salt) = (Scram::Sha256, decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap());
    let salted = scram.salted_password("pencil", &salt, 4096);
    let (proof, signature) = scram.prove(&salted, &transcript);
    assert_eq!(
        encode(&proof),
        "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    );
    assert_eq!(
        encode(&signature),
        "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
    );
    let credential = scram.credential(&salted, &salt, 4096);
    assert_eq!(
        scram.verify(&credential, &transcript, &proof),
        Some(signature)
    );
    assert_eq!(scram.verify(&credential, &transcript[1..], &proof), None);
    for wrong in [&[][..], &proof[..31], &[&proof[..], &[0]].concat()] {
        assert_eq!(scram.verify(&credential, &transcript, wrong), None);
    }
}

#[test]
fn user_names_are_unescaped_once() {
    let user = |name: &str| ClientFirst::parse(&format!("n,,n={name},r=x")).map(|first| first.user);
    assert_eq!(user("a=2Cb=3D2C").unwrap(), "a,b=2C");
    assert_eq!([user(""), user("a=b"), user("a=2c")], [None, None, None]);
}

#[test]
fn jaas_values_are_read_as_java_reads_them() {
    let text =
        format!(r#"{MODULE} REQUIRED /* c */ a=word b = 'x";' "user_c d"="\"\\\101\t"; // end"#);
    let options: Vec<String> = Jaas::parse(&text)
        .unwrap()
        .0
        .iter()
        .map(|(name, value)| format!("{name}:{value}"))
        .collect();
    assert_eq!(options, ["a:word", "b:x\";", "user_c d:\"\\A\t"]);
    for rest in [
        "",
        "required",
        "a=b;",
        "required a;",
        "required a=\"b;",
        "required; x required;",
    ] {
        assert!(Jaas::parse(&format!("{MODULE} {rest}")).is_err(), "{rest}");
    }
    assert!(Jaas::parse("com.example.Ldap required;").is_err());
}

#[test]
fn initial_users_take_a_password_or_its_salted_form() {
    let salted = encode(&Scram::Sha256.salted_password("a,]b", b"salt", 4096));
    let text = format!(
        r#"SCRAM-SHA-256=[name=u,password="a,]b",salt=c2FsdA==], SCRAM-SHA-256=[name=u,salt=c2FsdA==,saltedpassword={salted}]"#
    );
    let users = initial_users(
        &[(initial_users::PROPERTY.to_owned(), text)].into(),
        [1; 32],
    );
    assert_eq!(users[0], users[1]);
    for fields in [
        "name=u",
        "name=u,password=",
        "name=u,password=p,iterations=1",
        "name=u,password=p,x=y",
        "name=u,saltedpassword=AA==",
    ] {
        assert!(
            initial_users::parse(&format!("SCRAM-SHA-256=[{fields}]")).is_err(),
            "{fields}"
        );
    }
}

#[test]
fn truncated_and_altered_tokens_do_not_panic() {
    let jaas = format!("{MODULE} required a=\"\\1\";");
    for valid in [
        "\0u\0p",
        "n,a=u,n=u,r=x,e=1",
        "r=x,s=AA==,i=1",
        "c=biws,r=x,p=AA==",
        "v=AA==",
        "n,a=u,\x01auth=Bearer t\x01\x01",
        "SCRAM-SHA-512=[name=u,password=p]",
        &jaas,
    ] {
        assert_eq!(parse_untrusted(valid.as_bytes()), 1, "{valid}");
        for index in 0..valid.len() {
            parse_untrusted(&valid.as_bytes()[..index]);
            for byte in *b"\0,=\"\\]/\xff" {
                let mut altered = valid.as_bytes().to_vec();
                altered[index] = byte;
                parse_untrusted(&altered);
            }
        }
    }
}
