//! The endpoints on a store in memory. A schema is a list of words, and reads the schemas whose words it has.

#![expect(clippy::disallowed_types, reason = "a host is shared")]

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    pin::pin,
    task::{Context, Poll, Waker},
};

use serde_json::json;

use super::*;
use crate::{
    planted::PlantedSet,
    registry::{Command, Content, Outcome, Reply, Store, decide},
};

const REFERENCE: &str = "'references':[{'name':'b','subject':'base','version':1}]";

struct Words {
    text: String,
    resolved: BTreeSet<String>,
}

impl Schema for Words {
    const TYPES: &[&str] = &["AVRO"];
    const BYTES_MAX: usize = 100;

    fn parse(content: &Content, dependencies: Vec<(String, String)>) -> Result<Self, String> {
        let texts = dependencies.iter().map(|it| &it.1).chain([&content.text]);
        Ok(Self {
            text: content.text.clone(),
            resolved: texts.flat_map(|it| it.split(',')).map(Into::into).collect(),
        })
    }

    fn canonical(&self, _: bool) -> String {
        self.text.clone()
    }

    fn identity(&self, _: bool) -> String {
        format!("{:?}", self.resolved)
    }

    fn incompatibilities(&self, writer: &Self) -> Result<Vec<String>, String> {
        Ok(Vec::from_iter(
            writer.resolved.difference(&self.resolved).cloned(),
        ))
    }
}

#[derive(Default)]
struct Node {
    api: Api,
    store: RefCell<Store>,
    denied: Vec<(Permission, &'static str)>,
    is_below_min_isr: bool,
    /// Requests that get in before the next registration.
    rival: Cell<Option<&'static str>>,
    /// Commands, jobs and listed subjects.
    work: Cell<usize>,
}

impl Host for Node {
    type Schema = Words;

    async fn run(&self, command: Command) -> Outcome {
        assert!(command.is_lookup() || !self.is_below_min_isr, "{command:?}");
        if let Command::Register(_) = command {
            self.check(self.rival.take().unwrap_or_default());
        }
        let mut store = self.store.borrow_mut();
        let (records, reply) = decide(&store, command, PlantedSet::NONE)?;
        records.into_iter().for_each(|it| store.apply(it));
        self.work.update(|work| match &reply {
            Reply::Subjects(page) => work + 1 + page.len(),
            _ => work + 1,
        });
        Ok(reply)
    }

    async fn compute<T>(&self, job: impl FnOnce() -> T) -> Result<T> {
        self.work.update(|work| work + 1);
        Ok(job())
    }

    async fn permitted(&self, wanted: Permission, all: Vec<String>) -> Result<BTreeSet<String>> {
        let denies = |name: &str| self.denied.contains(&(wanted, name));
        Ok(all.into_iter().filter(|it| !denies(it)).collect())
    }

    fn user(&self) -> &str {
        "alice"
    }

    async fn cluster_id(&self) -> Result<Option<String>> {
        Ok(None)
    }
}

impl Node {
    /// Has the subject `base`, and `a`, which refers to it.
    fn with_reference() -> Self {
        let node = Self::default();
        node.check(&format!(
            "POST /subjects/base/versions secret => {{'id':1}}
            POST /subjects/a/versions {{'schema':'x',{REFERENCE}}} => {{'id':2,{REFERENCE}}}"
        ));
        node
    }

    /// Runs `METHOD PATH [BODY]`. A body that is not an object is a schema.
    fn call(&self, line: &str) -> Result<Value> {
        let mut words = line.split_whitespace();
        let (method, target) = (words.next().unwrap(), words.next().unwrap());
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = query.split('&').filter_map(|it| it.split_once('='));
        let request = HttpRequest {
            method,
            path: &Vec::from_iter(path.split('/').skip(1)),
            query: query.map(|it| (it.0.into(), it.1.into())).collect(),
            body: match words.next() {
                Some(body) if body.starts_with('{') => parse(body),
                schema => json!({ "schema": schema }),
            },
        };
        match pin!(self.api.handle(self, request)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => panic!("a request waits only for its host"),
        }
    }

    /// Runs lines of `REQUEST => RESPONSE`. A response is an error code, a list, or some fields of an object.
    #[track_caller]
    fn check(&self, table: &str) {
        for line in table.lines() {
            let (request, expected) = line.split_once(" => ").unwrap();
            let mut found = self.call(request).unwrap_or_else(|it| json!(it.code));
            if let Value::Object(fields) = parse(expected)
                && found.is_object()
            {
                found = fields.keys().map(|it| (it, found[it].take())).collect();
            }
            assert_eq!(found, parse(expected), "{request}");
        }
    }

    fn guid(&self, id: i32) -> String {
        let schema = self.call(&format!("GET /schemas/ids/{id}")).unwrap();
        schema["guid"].as_str().unwrap().to_owned()
    }

    fn cost(&self, request: &str) -> usize {
        self.work.set(0);
        self.call(request).unwrap();
        self.work.get()
    }

    /// Replays lines of `KEY => VALUE`.
    fn load(&self, table: &str) {
        for line in table.replace('\'', "\"").lines() {
            let (key, value) = line.trim().split_once(" => ").unwrap();
            let value = (value != "null").then_some(value.as_bytes());
            self.store.borrow_mut().replay(key.as_bytes(), value);
        }
    }
}

fn parse(text: &str) -> Value {
    serde_json::from_str(&text.replace('\'', "\"")).unwrap()
}

#[test]
fn every_response_has_the_whole_stored_schema() {
    let node = Node::default();
    let registered = node.call("POST /subjects/a/versions {'schema':'x,y','metadata':{}}");
    for request in [
        "POST /subjects/a/versions y,x",
        "POST /subjects/a y,x",
        "GET /subjects/a/versions/1",
        "HEAD /contexts/./subjects/:.:a/versions/latest",
        "GET /subjects/a/metadata",
        "GET /schemas/ids/1",
    ] {
        assert_eq!(node.call(request), registered, "{request}");
    }
    node.check("POST /subjects/a y,x => {'id':1,'version':1,'schema':'x,y','schemaType':'AVRO'}");
}

#[test]
fn only_avro_matches_with_its_references_inline() {
    Node::with_reference().check(&format!(
        "POST /subjects/a x,secret => {{'version':1,'schema':'x',{REFERENCE}}}
        POST /subjects/a/versions x,secret => {{'id':2}}
        POST /subjects/a x,other => 40403
        POST /subjects/a x => 40403
        POST /subjects/j/versions {{'schema':'x','schemaType':'JSON',{REFERENCE}}} => {{'id':3}}
        POST /subjects/j {{'schema':'x,secret','schemaType':'JSON'}} => 40403"
    ));
}

#[test]
fn registration_is_checked_again_after_a_concurrent_one() {
    let node = Node::default();
    node.rival.set(Some("POST /subjects/a/versions x => {}"));
    node.check("POST /subjects/a/versions y => 409");
    node.rival.set(Some("POST /subjects/a/versions x,y => {}"));
    node.check("POST /subjects/a/versions x,y,z => {'version':3}");
}

const MASK: &str = "'ruleSet':{'domainRules':[{'name':'mask','type':'CEL_FIELD'}]}";
const OWNER: &str = "'metadata':{'properties':{'owner':'hr'}}";

#[test]
fn a_version_inherits_each_annotation_that_it_does_not_name() {
    Node::default().check(&format!(
        "POST /subjects/a/versions {{'schema':'x',{MASK},{OWNER}}} => {{'version':1}}
        POST /subjects/a/versions x,y => {{'id':2,'version':2,{MASK},{OWNER}}}
        GET /schemas/ids/2 => {{{MASK},{OWNER}}}
        POST /subjects/a/versions x,y => {{'version':2}}
        POST /subjects/a/versions x => {{'version':1}}
        POST /subjects/a/versions {{'schema':'x,y','metadata':{{}}}} => {{'version':3,{MASK},'metadata':{{}}}}
        POST /subjects/a/versions {{'schema':'x,y','ruleSet':{{}}}} => {{'version':4,'ruleSet':{{}}}}
        POST /subjects/a/versions x,y,z => {{'version':5,'ruleSet':{{}},'metadata':{{}}}}
        POST /subjects/b/versions x,y => {{'ruleSet':null}}"
    ));
}

#[test]
fn only_the_latest_live_version_passes_annotations_on_and_not_to_an_import() {
    let node = Node::default();
    node.check(&format!(
        "POST /subjects/a/versions {{'schema':'x',{MASK}}} => {{'version':1}}
        POST /subjects/a/versions {{'schema':'x',{OWNER},'ruleSet':{{}}}} => {{'version':2}}
        DELETE /subjects/a/versions/2 => 2
        POST /subjects/a/versions x,y => {{'version':3,{MASK},'metadata':null}}
        PUT /mode/a?force=true {{'mode':'IMPORT'}} => {{}}
        POST /subjects/a/versions {{'schema':'x,y,z','id':9,'version':4}} => {{'id':9,'ruleSet':null}}
        POST /subjects/b/versions x => {{'version':1}}"
    ));
    let rival =
        "POST /subjects/b/versions {'schema':'x','metadata':{'properties':{'owner':'hr'}}} => {}";
    node.rival.set(Some(rival));
    node.check(&format!(
        "POST /subjects/b/versions x,y => {{'version':3,{OWNER}}}"
    ));
}

#[test]
fn a_bare_schema_means_its_bare_version_and_else_the_one_with_the_latest_rules() {
    Node::default().check(&format!(
        "PUT /config {{'compatibility':'NONE'}} => {{}}
        POST /subjects/a/versions x,y => {{'version':1}}
        POST /subjects/a/versions {{'schema':'z',{OWNER}}} => {{'version':2}}
        POST /subjects/a/versions {{'schema':'x,y',{MASK}}} => {{'version':3,{OWNER}}}
        POST /subjects/a/versions y,x => {{'version':1}}
        POST /subjects/a y,x => {{'version':1}}
        POST /subjects/a z => {{'version':2}}
        POST /subjects/a/versions z => {{'version':4,{MASK},{OWNER}}}
        POST /subjects/a/versions {{'schema':'z','ruleSet':{{}}}} => {{'version':5}}
        POST /subjects/a/versions {{'schema':'w',{MASK}}} => {{'version':6}}
        POST /subjects/a z => {{'version':4}}"
    ));
}

#[test]
fn the_version_property_follows_the_version_and_hides_no_schema() {
    let numbered = |it: i32| format!("'metadata':{{'properties':{{'confluent:version':'{it}'}}}}");
    let [first, second, third] = [1, 2, 3].map(numbered);
    Node::default().check(&format!(
        "POST /subjects/a/versions {{'schema':'x',{third},{MASK}}} => {{'version':1,{first}}}
        POST /subjects/a/versions x,y => {{'version':2,{second},{MASK}}}
        POST /subjects/a/versions x,y => {{'version':2}}
        POST /subjects/a/versions x => {{'version':1}}
        POST /subjects/a/versions {{'schema':'x,y',{third}}} => {{'version':3,{third},{MASK}}}
        POST /subjects/a/versions {{'schema':'x,y',{third}}} => {{'version':3}}
        POST /subjects/a {{'schema':'x,y',{second}}} => {{'version':2}}
        POST /subjects/b/versions x => {{'version':1}}
        POST /subjects/b {{'schema':'x',{first}}} => {{'version':1}}
        POST /subjects/b {{'schema':'x',{second}}} => 40403"
    ));
}

#[test]
fn metadata_selects_versions_in_any_spelling() {
    Node::default().check(
        "POST /subjects/a/versions {'schema':'x','metadata':{'properties':{'v':1,'k':'a'}}} => {'version':1}
        POST /subjects/a/versions {'schema':'x','metadata':{'properties':{'v':'1','k':'a'},'tags':{}}} => {'version':1}
        POST /subjects/a/versions {'schema':'x','metadata':{'properties':{'v':'1'}}} => {'version':2}
        POST /subjects/a/versions {'schema':'x','metadata':{'properties':{'v':1.10}}} => 42201
        GET /subjects/a/metadata?key=v&value=1 => {'version':2}
        GET /subjects/a/metadata?key=v&key=k&value=1&value=a => {'version':1}
        DELETE /subjects/a/versions/2 => 2
        GET /subjects/a/metadata?key=v&value=1 => {'version':1}
        GET /subjects/a/metadata?key=v&value=1&deleted=true => {'version':2,'deleted':true}
        GET /subjects/a/metadata?key=v&value=2 => 40403
        GET /subjects/b/metadata?key=v&value=1 => 40401",
    );
}

#[test]
fn guid_names_one_schema_or_none() {
    // The MD5 hash of "abc".
    let path = "/schemas/guids/90015098-3cd2-4fb0-d696-3f7d28e17f72";
    Node::default().check(&format!(
        "GET {path} => 40403
        GET /schemas/guids/1 => 40403
        POST /subjects/a/versions abc => {{'id':1}}
        GET {path} => {{'schema':'abc','schemaType':'AVRO'}}
        GET {path}/ids => [{{'context':'.','id':1}}]
        POST /subjects/b/versions {{'schema':'abc','schemaType':'JSON'}} => {{'id':2}}
        GET {path} => 42205
        DELETE /subjects/b => [1]
        DELETE /subjects/b?permanent=true => [1]
        GET {path} => {{'schemaType':'AVRO'}}"
    ));
}

#[test]
fn setting_is_honoured_or_rejected() {
    let node = Node::with_reference();
    for setting in [
        "'alias':'b'",
        "'aliasForDeks':'b'",
        "'compatibilityGroup':'v'",
        "'compatibilityPolicy':'LENIENT'",
        "'validateFields':true",
        "'validateNewSchemas':true",
        "'validateRules':true",
        "'normalise':true",
    ] {
        node.check(&format!(
            "PUT /config {{'compatibility':'NONE',{setting}}} => 42205"
        ));
    }
    node.check(
        "GET /config => {'compatibilityLevel':'BACKWARD'}
        PUT /config {'compatibilityLevel':'FULL','validateFields':false,'validateNewSchemas':false,'alias':null,'normalize':null} => {'compatibility':'FULL'}
        PUT /config {'normalize':true} => {'compatibility':'FULL','normalize':true}
        PUT /config {'compatibility':'NONE','normalize':null} => 42205
        PUT /mode {'mode':'READONLY','force':true} => 42205
        DELETE /mode?recursive=true => 42205
        POST /subjects/c/versions {'schema':'x','schemaTagsToAdd':[{}]} => 42205
        POST /subjects/c/versions {'schema':'x','propagateSchemaTags':true} => 42205
        GET /schemas?ruleType=CEL => 42205
        GET /schemas/ids/1?findTags=PII => 42205
        GET /subjects?limit=ten => 400
        DELETE /subjects/a => [1]
        GET /subjects/a/versions?deletedAsNegative=true => [-1]
        GET /subjects/base/versions/1/referencedby => []
        GET /subjects/base/versions/1/referencedby?deleted=true => [2]",
    );
}

#[test]
fn takeover_reports_what_has_no_effect() {
    let node = Node::default();
    node.load(
        "{'keytype':'CONFIG','subject':'a'} => {'subject':'a','alias':'b','compatibilityGroup':'v'}
        {'keytype':'CONFIG','subject':'gone'} => {'alias':'b'}
        {'keytype':'CONFIG','subject':'gone'} => null
        {'keytype':'CONFIG'} => {'compatibilityLevel':'FULL','validateFields':false}
        {'keytype':'MODE','subject':'a'} => {'mode':'FORWARD'}
        {'keytype':'NOOP'} => null
        {'keytype':'ASSOC'} => {}
        {'keytype':'SCHEMA','subject':'s','version':1} => {'id':7,'schema':'x','metadata':{},'md5':'AAAA'}
        {'keytype':'SCHEMA','subject':':.eu:a','version':1} => {'id':1,'schema':'x'}",
    );
    let expected = [
        r#""FORWARD" in /mode/a, which acts as READONLY"#,
        "alias, compatibilityGroup in /config/a",
        "the encrypted metadata and the GUID of schema 7",
        r#"the record {"keytype":"ASSOC"}"#,
        "the schemas of context .eu",
    ];
    assert_eq!(Vec::from_iter(node.store.borrow().unsupported()), expected);
}

#[test]
fn id_of_another_context_resolves_to_no_schema_even_after_a_restore() {
    let (node, restored) = (Node::default(), Node::default());
    node.load(
        "{'keytype':'SCHEMA','subject':'a','version':1} => {'id':1,'schema':'own'}
        {'keytype':'SCHEMA','subject':':.eu:b','version':1} => {'id':1,'schema':'x'}
        {'keytype':'SCHEMA','subject':':.eu:b','version':2} => {'id':2,'schema':'y'}",
    );
    for [key, value] in node.store.borrow().export().as_chunks().0 {
        restored.store.borrow_mut().replay(key, Some(value));
    }
    for node in [node, restored] {
        node.check(
            "GET /schemas/ids/1?subject=a => {'schema':'own'}
            GET /schemas/ids/1?subject=:.:other => {'schema':'own'}
            GET /schemas/ids/1?subject=b => 40403
            GET /schemas/ids/1?subject=:.eu:b => 42208
            GET /schemas/ids/1/versions?subject=:.eu: => 42208
            GET /contexts/.eu/schemas/ids/1 => 42208
            GET /subjects/:.eu:b/versions/1 => 42208
            GET /config/:.eu:?defaultToGlobal=true => 42208
            GET /subjects?subjectPrefix=:.eu: => 42208
            GET /subjects?subjectPrefix=:*: => ['a']
            POST /subjects/c/versions new => {'id':3}",
        );
    }
}

#[test]
fn consumer_needs_no_commit() {
    let mut node = Node::with_reference();
    node.is_below_min_isr = true;
    node.check(&format!(
        "GET /schemas/ids/2?subject=a&format=resolved => {{{REFERENCE}}}
        GET /schemas/guids/{} => {{{REFERENCE}}}
        GET /subjects/base/versions/1?deleted=true => {{'id':1}}
        GET /subjects/base/versions/1/schema => 'secret'",
        node.guid(2)
    ));
}

#[test]
fn registration_costs_the_same_with_any_number_of_versions() {
    let node = Node::default();
    node.check("PUT /config {'compatibility':'NONE'} => {}");
    let cost = |it| node.cost(&format!("POST /subjects/a/versions w{it}"));
    let costs = Vec::from_iter((0..200).map(cost));
    assert_eq!(costs[199], costs[1]);
}

#[test]
fn search_does_not_load_the_references_of_a_version_that_has_others() {
    let mut node = Node::default();
    node.check("PUT /config {'compatibility':'NONE'} => {}");
    let register = |node: &Node, version: usize| {
        node.check(&format!("POST /subjects/base/versions w{version} => {{}}"));
        let reference = REFERENCE.replace('1', &version.to_string());
        node.cost(&format!(
            "POST /subjects/a/versions {{'schema':'x',{reference}}}"
        ))
    };
    let costs = Vec::from_iter((1..=50).map(|it| register(&node, it)));
    assert_eq!(costs[49], costs[1]);
    // A restarted node reads each version once.
    node.api = Api::default();
    assert_eq!(register(&node, 51), costs[1] + 49);
}

#[test]
fn page_costs_the_same_with_any_number_of_subjects() {
    let mut node = Node::default();
    for number in 1_000..2_000 {
        node.check(&format!("POST /subjects/{number}/versions x => {{}}"));
    }
    assert_eq!(node.cost("GET /subjects?limit=10"), 11);
    assert_eq!(node.cost("GET /schemas?limit=10"), 21);
    node.denied.push((Permission::Describe, "1002"));
    node.check(
        "DELETE /subjects/1000 => [1]
        GET /subjects?offset=1&limit=2 => ['1003','1004']
        GET /subjects?offset=997&limit=-1 => ['1999']",
    );
}

#[test]
fn each_endpoint_needs_its_permission() {
    use Permission::{AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let guid = Node::with_reference().guid(2);
    for (permission, subject, request) in [
        (Read, "a", "GET /subjects/:.:a/versions/1"),
        (Read, "a", "HEAD /contexts/./subjects/a/versions/1/schema"),
        (Read, "a", "GET /subjects/a/metadata"),
        (Read, "a", "POST /subjects/a x"),
        (Read, "a", "POST /compatibility/subjects/:.:a/versions x"),
        (Read, "a", "GET /schemas/ids/2?subject=base"),
        (Read, "a", &format!("GET /schemas/guids/{guid}")),
        (Read, "base", "GET /schemas/ids/2?format=resolved"),
        (Read, "base", "POST /compatibility/subjects/a/versions x"),
        (Describe, "a", &format!("GET /schemas/guids/{guid}/ids")),
        (Describe, "a", "GET /schemas/ids/2/versions"),
        (Describe, "a", "GET /subjects/a/versions"),
        (Describe, "a", "GET /subjects/a/versions/1/referencedby"),
        (Write, "a", "POST /subjects/:.:a/versions x"),
        (Delete, "a", "DELETE /subjects/a"),
        (Delete, "a", "DELETE /subjects/a/versions/1"),
        (DescribeConfigs, "a", "HEAD /config/a"),
        (AlterConfigs, "", "DELETE /config/:.:"),
        (AlterConfigs, "", "POST /subjects/a/versions {'id':9}"),
    ] {
        let mut node = Node::with_reference();
        node.denied.push((permission, subject));
        node.check(&format!("{request} => 40301"));
    }
}

#[test]
fn responses_reveal_nothing_of_an_unreadable_subject() {
    let mut node = Node::with_reference();
    node.check(
        "POST /subjects/a x,secret => {'id':2}
        POST /subjects/copy/versions secret => {'id':1}
        POST /subjects/base/versions {'schema':'secret,y','metadata':{'properties':{'k':'v'}}} => {'id':3}",
    );
    node.denied.push((Permission::Read, "base"));
    node.check(
        "POST /subjects/a x,secret => 40403
        GET /schemas/ids/1?subject=base => {'subject':'copy'}
        POST /subjects/base/versions secret,y => {'id':3,'metadata':null}
        POST /subjects/base/versions secret,y,w => {'version':3,'metadata':null}",
    );
    let error = node.call("POST /subjects/base/versions z").unwrap_err();
    assert!(error.code == 409 && !error.message.contains("secret"));
}

#[test]
fn guid_equals_that_of_confluents_java_client() {
    let mut body = parse(
        "{'references':[{'name':'b','subject':'geo','version':1}],
        'metadata':{'tags':{'f':['b','a']},'properties':{'k':1},'sensitive':['k']},
        'ruleSet':{'domainRules':[{'name':'z','type':'CEL','params':{'p':'q'},'expr':'e','disabled':true},{'name':'a','type':'T','mode':'READ'}]}}",
    );
    body["schema"] = json!("\"int\"");
    let response = reads::entity(&Content::from_json(&body).unwrap());
    assert_eq!(response["guid"], "0b94e751-38ef-efa1-b1b4-ced161e45bad");
}
