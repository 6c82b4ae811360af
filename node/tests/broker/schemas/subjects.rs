//! Versions, ids, references, deletions and modes, with their error codes.

use super::{address_and_order, start};

const INT: &str = r#""subject":"a","version":1,"id":1,"schema":"\"int\"","schemaType":"AVRO","deleted":false,"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32""#;
const LONG: &str = r#""subject":"a","version":2,"id":2,"schema":"\"long\"","schemaType":"AVRO","deleted":false,"guid":"e1dd9a1e-f98b-451b-5369-0370b393966b""#;

#[test]
fn a_schema_has_one_id_in_every_subject_and_spelling() {
    let (_node, client) = start();
    client.check(
        &r#"GET /subjects => []
        POST /subjects/a/versions int => {INT}
        POST /subjects/a/versions long => id 2
        POST /subjects/a/versions {"schema":"{ \"type\": \"int\" }"} => id 1
        POST /subjects/b%2Fc/versions long => id 2
        GET /subjects => ["a","b/c"]
        GET /subjects?subjectPrefix=b => ["b/c"]
        GET /subjects/a/versions => [1,2]
        GET /subjects/a/versions/latest => {LONG}
        GET /subjects/a/versions/1/schema => "int"
        POST /subjects/a int => {INT}
        GET /schemas/ids/1?fetchMaxId=true => {INT,"maxId":2}
        GET /schemas/ids/2/subjects => ["a","b/c"]
        GET /schemas/ids/2/versions => [{"subject":"a","version":2},{"subject":"b/c","version":1}]
        GET /schemas?offset=1&limit=1 => [{LONG}]
        GET /subjects/unknown/versions => error 40401
        POST /subjects/unknown int => error 40401
        GET /subjects/a/versions/3 => error 40402
        POST /subjects/a string => error 40403
        GET /schemas/ids/3 => error 40403"#
            .replace("INT", INT)
            .replace("LONG", LONG),
    );
}

#[test]
fn a_schema_resolves_by_id_until_it_is_deleted_permanently() {
    let (_node, client) = start();
    client.check(
        r#"POST /subjects/a/versions int => id 1
        POST /subjects/a/versions long => id 2
        DELETE /subjects/a/versions/2?permanent=true => error 40407
        DELETE /subjects/a/versions/latest => 2
        DELETE /subjects/a/versions/2 => error 40406
        GET /subjects/a/versions => [1]
        GET /subjects/a/versions/2 => error 40402
        GET /subjects/a/versions/2?deleted=true => id 2
        GET /schemas/ids/2/schema => "long"
        POST /subjects/a/versions double => id 3
        GET /subjects/a/versions?deleted=true => [1,2,3]
        DELETE /subjects/a/versions/2?permanent=true => 2
        GET /schemas/ids/2 => error 40403
        DELETE /subjects/a?permanent=true => error 40405
        DELETE /subjects/a => [1,3]
        DELETE /subjects/a => error 40404
        GET /subjects => []
        GET /subjects?deleted=true => ["a"]
        DELETE /subjects/a?permanent=true => [1,3]
        GET /subjects?deleted=true => []
        DELETE /subjects/a => error 40401"#,
    );
}

#[test]
fn a_referenced_version_must_exist_and_outlives_its_referrers() {
    let ((_node, client), (address, order)) = (start(), address_and_order());
    client.check(&format!(
        "POST /subjects/orders/versions {order} => error 42201 'address' has no version 1
        POST /subjects/address/versions {address} => id 1
        POST /subjects/orders/versions {order} => id 2"
    ));
    assert_eq!(
        client.call("GET /schemas/ids/2")["references"],
        order["references"]
    );
    client.check(&format!(
        "GET /subjects/address/versions/1/referencedby => [2]
        DELETE /subjects/address => error 42206
        DELETE /subjects/address/versions/1 => error 42206
        DELETE /subjects/orders => [1]
        DELETE /subjects/address => [1]
        POST /subjects/other/versions {order} => error 42201
        DELETE /subjects/address?permanent=true => error 42206
        DELETE /subjects/orders?permanent=true => [1]
        DELETE /subjects/address?permanent=true => [1]"
    ));
}

#[test]
fn a_subjects_settings_override_the_global_ones() {
    let (_node, client) = start();
    client.check(
        r#"GET /config => {"compatibilityLevel":"BACKWARD"}
        PUT /config {"compatibility":"FULL"} => {"compatibility":"FULL"}
        GET /config/a => error 40408
        GET /config/a?defaultToGlobal=true => {"compatibilityLevel":"FULL"}
        PUT /config/a {"compatibility":"NONE"} => ok
        POST /subjects/a/versions string => id 1
        POST /subjects/a/versions int => id 2
        DELETE /config/a => {"compatibilityLevel":"NONE"}
        POST /subjects/a/versions long => error 409
        GET /mode => {"mode":"READWRITE"}
        GET /mode/a => error 40409
        PUT /mode {"mode":"READONLY"} => {"mode":"READONLY"}
        POST /subjects/a/versions int => id 2
        POST /subjects/b/versions int => error 42205
        DELETE /subjects/a => error 42205
        PUT /config/a {"compatibility":"NONE"} => error 42205
        PUT /mode/b {"mode":"READWRITE"} => ok
        POST /subjects/b/versions int => id 2
        PUT /mode {"mode":"READONLY_OVERRIDE"} => ok
        DELETE /subjects/b => error 42205"#,
    );
}

#[test]
fn an_import_keeps_ids_and_versions_and_overwrites_neither() {
    let (_node, client) = start();
    client.check(
        r#"POST /subjects/a/versions int => id 1
        POST /subjects/b/versions string@70 => error 42205 not in IMPORT mode
        PUT /mode {"mode":"IMPORT"} => error 42205 force=true
        PUT /mode?force=true {"mode":"IMPORT"} => {"mode":"IMPORT"}
        POST /subjects/b/versions string => error 42205 needs an id
        POST /subjects/b/versions string@1 => error 42205 another schema
        POST /subjects/b/versions {"schema":"\"string\"","id":70,"version":5} => id 70
        POST /subjects/b/versions {"schema":"\"string\"","id":70,"version":5} => id 70
        POST /subjects/b/versions {"schema":"\"long\"","id":60,"version":5} => error 42205 version 5
        POST /subjects/b/versions long@60 => id 60
        DELETE /mode => {"mode":"IMPORT"}
        POST /subjects/b/versions double => id 71
        GET /subjects/b/versions => [5,6,7]
        GET /schemas/ids/70/schema => "string""#,
    );
}
