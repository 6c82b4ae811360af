//! The ACLs of a source, whose responses the tests make up.

#![expect(
    clippy::disallowed_types,
    reason = "the tests change what the source answers while the link runs"
)]

use std::cell::RefCell;

use super::*;
use crate::protocol::{
    ErrorCode,
    messages::{
        DescribeConfigsResourceResult,
        describe_acls_response::{AclDescription, DescribeAclsResource},
    },
    private::linking::NoteKind,
    text,
};

const OPEN_WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The error code of DescribeAcls, and the principal and the permission of each ACL to read `orders`.
type Listing = Rc<RefCell<(ErrorCode, Vec<(String, i8)>)>>;

fn secured(is_open: &'static str) -> (Link, Listing) {
    let settings = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:ANONYMOUS"),
        (OPEN_WITHOUT_ACL, is_open),
    ];
    let settings: &'static [_] = [ONE_BROKER, &settings].concat().leak();
    let mut link = Link::into(Net::configured(1, settings));

    let listing: Listing = Rc::new(RefCell::new((ErrorCode::None, Vec::new())));
    let shared = Rc::clone(&listing);
    link.edit::<DescribeAclsRequestData>(move |response| {
        let (code, acls) = &*shared.borrow();
        let acls = acls.iter().map(|(principal, permission)| AclDescription {
            principal: text(principal),
            host: text("*"),
            operation: 3,
            permission_type: *permission,
            ..Default::default()
        });
        response.error_code = code.code();
        response.resources = vec![DescribeAclsResource {
            resource_type: 2,
            resource_name: text("orders"),
            pattern_type: 3,
            acls: acls.collect(),
            ..Default::default()
        }];
    });
    (link, listing)
}

fn list(listing: &Listing, code: ErrorCode, acls: &[(&str, i8)]) {
    let acls = acls.iter().map(|(name, it)| ((*name).to_owned(), *it));
    *listing.borrow_mut() = (code, acls.collect());
}

impl Link {
    fn principals(&mut self) -> Vec<String> {
        let request = DescribeAclsRequestData {
            resource_type_filter: 1,
            resource_name_filter: None,
            pattern_type_filter: 1,
            principal_filter: None,
            host_filter: None,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };
        let resources = self.mirror.round_trip(0, 2, &request).resources;
        let acls = resources.into_iter().flat_map(|it| it.acls);
        acls.map(|it| it.principal.to_string()).collect()
    }

    /// Returns whether the link has a mirror, and its notes about weaknesses.
    fn findings(&mut self) -> (bool, String) {
        let response = (self.mirror).round_trip(0, 0, &LinkQuery::default().to_request());
        let link = response.payload::<LinkReport>().unwrap().links.remove(0);
        let notes = (link.notes.into_iter()).filter(|note| note.kind == NoteKind::Weaker);
        let texts = notes.map(|note| note.text).collect();
        (!link.partitions.is_empty(), texts)
    }
}

#[test]
fn mirror_waits_for_more_acls_than_one_proposal_holds() {
    let (mut link, listing) = secured("false");
    listing.borrow_mut().1 = Vec::from_iter((0..600).map(|it| (format!("User:{it}"), ALLOW)));
    assert_eq!(link.command(LinkAction::Create(spec("orders"))), 0);
    link.run(3_000);
    assert_eq!((link.principals().len(), link.findings().0), (500, false));
    link.run(15_000);
    assert_eq!((link.principals().len(), link.findings().0), (600, true));
}

#[test]
fn only_a_list_of_acls_removes_any() {
    let (link, listing) = secured("false");
    list(
        &listing,
        ErrorCode::None,
        &[("User:a", ALLOW), ("User:b", DENY)],
    );
    let mut link = link.started();
    for code in [
        ErrorCode::ClusterAuthorizationFailed,
        ErrorCode::UnknownServerError,
        ErrorCode::SecurityDisabled,
    ] {
        list(&listing, code, &[]);
        link.run(6_000);
        assert_eq!(link.principals(), ["User:a", "User:b"], "{code}");
        let is_named = link.findings().1.contains("cannot read");
        assert_eq!(is_named, code != ErrorCode::SecurityDisabled);
    }
    list(&listing, ErrorCode::None, &[]);
    link.run(6_000);
    assert_eq!(link.principals(), [""; 0]);
}

#[test]
fn grant_that_relies_on_a_deny_that_fails_here_is_not_followed() {
    let (link, listing) = secured("false");
    list(&listing, ErrorCode::None, &[("User:a", ALLOW)]);
    let mut link = link.started();
    list(
        &listing,
        ErrorCode::None,
        &[("User:*", ALLOW), ("Group:interns", DENY)],
    );
    link.run(6_000);
    assert_eq!(link.principals(), ["Group:interns"]);
    assert!(
        link.findings()
            .1
            .contains("a DENY of Read for Group:interns")
    );

    // The brokers hold the promotion up, whatever the command does.
    assert_eq!(link.command(LinkAction::Promote(None)), 0);
    link.run(10_000);
    assert!(!link.status().phase.is_stopped());
    list(&listing, ErrorCode::None, &[("User:a", ALLOW)]);
    link.run(10_000);
    assert!(link.status().phase.is_stopped());
}

#[test]
fn hidden_default_counts_as_open_only_if_the_link_is_no_super_user() {
    for (hidden, is_restricted, is_mirrored) in [
        (&[OPEN_WITHOUT_ACL, "super.users"][..], false, false),
        (&[OPEN_WITHOUT_ACL, "super.users"], true, true),
        (&[OPEN_WITHOUT_ACL], false, true),
        (&[], true, false),
    ] {
        let (mut link, _listing) = secured("true");
        link.edit::<DescribeConfigsRequestData>(move |response| {
            for broker in (response.results.iter_mut()).filter(|it| it.resource_type == 4) {
                let config = |name| DescribeConfigsResourceResult::default().with_name(text(name));
                let configs = hidden.iter().map(|name| config(name).with_value(None));
                broker.configs = configs.collect();
            }
        });
        link.edit::<MetadataRequestData>(move |response| {
            for topic in response.topics.iter_mut().filter(|_| is_restricted) {
                topic.topic_authorized_operations = 1 << 3;
            }
        });
        assert_eq!(link.command(LinkAction::Create(spec("orders"))), 0);
        link.run(3_000);
        let (has_mirror, weaknesses) = link.findings();
        assert_eq!(has_mirror, is_mirrored, "{hidden:?}: {weaknesses}");
        assert_eq!(weaknesses.is_empty(), is_mirrored);
    }
}
