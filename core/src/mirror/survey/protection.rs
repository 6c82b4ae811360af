//! Keeps a link's mirrors and groups as closed as they are at the source.
//!
//! | the source | existing mirrors and groups | new mirrors |
//! | --- | --- | --- |
//! | has no authorizer | keep their ACLs | are created |
//! | has ACLs that act alike here | get them | are created once their ACLs are committed |
//! | has others, or withholds its ACLs | get what is safe, and count as weaker | need the operator's consent |
//! | has given no verified response | keep their ACLs | wait for the next survey |
//!
//! An existing mirror that has become open to all, although its source is not, gets no more records without that consent.
//!
//! From its cutover on, a topic keeps the ACLs that it has, and so does each group that has offsets in it.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Reading,
    access::SourceAccess,
    comparison::{Comparison, Verdict, Visibility},
    groups::KnownGroups,
    topics::Topics,
};
use crate::{
    acl::{Acls, Authorizer, LITERAL, PREFIXED, Pattern, Resource},
    controller::{
        Capability,
        decide::link_acls::{CHANGES_MAX, acl_of},
        image::MetadataImage,
        records::LinkV1,
    },
    ids::Uuid,
    mirror::{Host, patterns},
    protocol::private::linking::{AclChanges, LinkChange, NoteKind},
    registry,
};

/// The ACL changes that a survey has found.
#[derive(Debug, Default)]
pub(super) struct Protection {
    /// By the topic whose records they protect.
    topics: BTreeMap<String, Vec<AclChanges>>,
    groups: Vec<AclChanges>,
    /// The mirrors to stop or to release, by id.
    holds: BTreeMap<Uuid, bool>,
}

impl Protection {
    /// Finds the changes, and notes what stays weaker. Returns also the topics that are more open here.
    pub(super) fn plan(
        host: &Host<'_, '_>,
        link: &LinkV1,
        access: &SourceAccess,
        (topics, known): (&Topics, &KnownGroups),
        reading: &mut Reading,
    ) -> (Self, Vec<String>) {
        let (image, layers) = (host.image(), host.env.cluster().layers());
        let (mut plan, mut open) = (Self::default(), Vec::new());
        let followed = topics.followed(image, link);
        let has_consent = image.links.consent(link.id).to_weaker_mirrors;
        if has_consent || matches!(access, SourceAccess::Open) {
            for name in followed.keys() {
                plan.set_hold(image, name, false);
            }
        }
        let source = match access {
            SourceAccess::Open | SourceAccess::Unknown => return (plan, open),
            SourceAccess::Unreadable(reason) => {
                let cause = format!("the link cannot read the source's ACLs; {reason}");
                for name in followed.keys() {
                    reading.weaknesses.of_topic(name, cause.clone());
                }
                if followed.is_empty() {
                    reading.notes.add(NoteKind::Weaker, cause);
                }
                return (plan, followed.into_keys().collect());
            }
            SourceAccess::Guarded(source) => source,
        };

        let mut comparison =
            Comparison::new(source, image, Authorizer::of(layers.fixed()), link.id);
        for (name, &visibility) in &followed {
            let mut resources = BTreeSet::new();
            resources.insert((Resource::Topic as i8, LITERAL, name.as_str()));
            if registry::owns(&layers, name) {
                resources.extend(subjects(&source.acls).chain(subjects(image.acls())));
            }
            let is_held = !has_consent && resources.iter().any(|it| comparison.is_exposed(*it));
            plan.set_hold(image, name, is_held);

            let mut first_weakness = None;
            for &resource in &resources {
                let Verdict { weakness, changes } = comparison.compare(resource, visibility);
                first_weakness = first_weakness.or(weakness);
                if let Some(proposal) = AclChanges::new(resource, changes) {
                    plan.topics.entry(name.clone()).or_default().push(proposal);
                }
            }
            if let Some(mut cause) = first_weakness {
                if image
                    .topic(name)
                    .is_some_and(|it| image.links.is_held(it.id()))
                {
                    cause += &format!(
                        ". Copying has stopped until then, or until `seedlog link alter {} --force`",
                        link.name
                    );
                }
                reading.weaknesses.of_topic(name, cause);
                open.push(name.clone());
            }
        }

        for (name, visibility) in followed_groups(image, link, &followed, known, reading) {
            let resource = (Resource::Group as i8, LITERAL, name.as_str());
            let Verdict { weakness, changes } = comparison.compare(resource, visibility);
            plan.groups.extend(AclChanges::new(resource, changes));
            if let Some(cause) = weakness {
                reading.weaknesses.of_group(&name, cause);
            }
        }
        for text in comparison.warnings() {
            reading.notes.add(NoteKind::Differs, text);
        }
        (plan, open)
    }

    /// Drops the changes for a topic that gets no mirror after all.
    pub(super) fn forget(&mut self, topic: &str) {
        self.topics.remove(topic);
    }

    /// A resource gets one proposal at a time, since a later one might commit without an earlier one. The next survey does the rest.
    pub(super) fn changes(&self) -> Vec<LinkChange> {
        let holds = (self.holds.iter()).map(|(id, is_held)| LinkChange::Hold(*id, *is_held));
        Vec::from_iter(holds.chain(self.all().map(|proposal| {
            let mut proposal = proposal.clone();
            proposal.changes.truncate(CHANGES_MAX);
            LinkChange::Acls(proposal)
        })))
    }

    pub(super) fn is_committed(&self, image: &MetadataImage) -> bool {
        let mut holds = self.holds.iter();
        holds.all(|(id, is_held)| image.links.is_held(*id) == *is_held)
            && self.all().all(|proposal| {
                let is_present = |change| image.acls().all().contains(&acl_of(proposal, change));
                (proposal.changes.iter()).all(|change| is_present(change) == change.is_present)
            })
    }

    fn set_hold(&mut self, image: &MetadataImage, topic: &str, is_held: bool) {
        if let Some(id) = image.topic(topic).map(|it| it.id())
            && image.mirror_phase(topic).is_some()
            && image.supports(Capability::LinkAcls)
            && image.links.is_held(id) != is_held
        {
            self.holds.insert(id, is_held);
        }
    }

    fn all(&self) -> impl Iterator<Item = &AclChanges> {
        self.topics.values().flatten().chain(&self.groups)
    }
}

/// The registry serves the records of its mirror as subjects. Returns the pattern of all, and those that have ACLs.
fn subjects(acls: &Acls) -> impl Iterator<Item = Pattern<'_>> {
    let all = (Resource::Topic as i8, PREFIXED, registry::ACL_PREFIX);
    let patterns = acls.all().iter().map(|acl| acl.pattern());
    let named = patterns.filter(move |(kind, _, name)| *kind == all.0 && name.starts_with(all.2));
    named.chain([all])
}

/// Returns the groups whose offsets the link copies, or has copied.
fn followed_groups(
    image: &MetadataImage,
    link: &LinkV1,
    topics: &BTreeMap<String, Visibility>,
    known: &KnownGroups,
    reading: &Reading,
) -> Vec<(String, Visibility)> {
    let mut stopped = BTreeSet::new();
    for mirror in (image.links.topics_of(link.id)).filter(|it| it.phase.is_stopped()) {
        let topic = image.topic_by_id(mirror.topic_id);
        stopped.extend(topic.map(|topic| topic.name().as_str()));
    }

    let mut groups = Vec::new();
    for (group, offsets) in &reading.offsets {
        let names = || offsets.keys().map(|name| name.topic.as_str());
        if names().any(|name| topics.contains_key(name)) && !names().any(|it| stopped.contains(it))
        {
            groups.push((group.clone(), Visibility::Seen));
        }
    }

    // A group that the source hides may have moved here with a topic that was cut over.
    if stopped.is_empty() {
        let owned = image.links.acls_of(link.id);
        let owned = owned.filter(|acl| acl.resource_type == Resource::Group as i8);
        let mut names = BTreeSet::new();
        names.extend(owned.map(|acl| &*acl.name).chain(known.names()));
        names.retain(|name| !reading.offsets.contains_key(*name));

        let names = Vec::from_iter(names.iter().map(|name| (*name).to_owned()));
        let excluded = image.links.exclusions(link.id).groups;
        let unseen = patterns::select(&link.groups, &excluded, names).unwrap_or_default();
        groups.extend(unseen.into_iter().map(|name| (name, Visibility::Unseen)));
    }
    groups
}
