//! Commits the ACLs that a link follows, and stops the mirrors that no ACL can close.
//!
//! A link's ACL names one mirror or one group, or subjects of a mirrored registry, so it opens and closes nothing else. The link
//! removes only ACLs that it has added, and that no operator has created since.

use crate::{
    acl::{Acl, LITERAL, Resource, WILDCARD},
    controller::{
        Capability,
        image::MetadataImage,
        records::{LinkAclV1, LinkV1, MirrorHoldV1, Record},
    },
    ids::Uuid,
    protocol::private::linking::{AclChange, AclChanges},
    registry,
};

/// With [`ACL_BYTES_MAX`], it keeps a proposal within one metadata batch.
pub(crate) const CHANGES_MAX: usize = 500;
/// Of an ACL's name, principal and host together.
const ACL_BYTES_MAX: usize = 1_024;

/// Returns `None` for a stale or invalid proposal.
pub(super) fn commit(
    image: &MetadataImage,
    link: &LinkV1,
    proposal: &AclChanges,
) -> Option<Vec<Record>> {
    if !image.supports(Capability::LinkAcls)
        || proposal.changes.len() > CHANGES_MAX
        || !is_followed(image, link, proposal)
    {
        return None;
    }

    let mut records = Vec::new();
    for change in &proposal.changes {
        let acl = acl_of(proposal, change);
        if !can_store(&acl) {
            return None;
        }
        if change.is_present && !image.acls().all().contains(&acl) {
            let (link_id, acl) = (link.id, acl.body(true));
            records.push(LinkAclV1 { link_id, acl }.into());
        } else if !change.is_present && image.links.acl_owner(&acl) == Some(link.id) {
            records.push(acl.record(false));
        }
    }
    Some(records)
}

/// Returns `None` unless the proposal changes a mirror of the link.
pub(super) fn hold(
    image: &MetadataImage,
    link: &LinkV1,
    topic_id: Uuid,
    is_held: bool,
) -> Option<Vec<Record>> {
    let mirror = image.links.topic(topic_id)?;
    (image.supports(Capability::LinkAcls)
        && mirror.link_id == link.id
        && !mirror.phase.is_stopped()
        && image.links.is_held(topic_id) != is_held)
        .then(|| vec![MirrorHoldV1 { topic_id, is_held }.into()])
}

pub(crate) fn acl_of<'a>(proposal: &'a AclChanges, change: &'a AclChange) -> Acl<'a> {
    Acl {
        resource_type: proposal.resource_type,
        pattern_type: proposal.pattern_type,
        name: proposal.name.as_str().into(),
        principal: change.principal.as_str().into(),
        host: change.host.as_str().into(),
        operation: change.operation,
        permission_type: change.permission_type,
    }
}

pub(crate) fn can_store(acl: &Acl<'_>) -> bool {
    // A group may be named `*`, but an ACL with that name is for all groups.
    acl.validate().is_ok()
        && acl.name != WILDCARD
        && acl.name.len() + acl.principal.len() + acl.host.len() <= ACL_BYTES_MAX
}

/// The operator revokes rights at the source after a cutover, which must not lock the moved clients out.
fn is_followed(image: &MetadataImage, link: &LinkV1, proposal: &AclChanges) -> bool {
    let is_topic = proposal.resource_type == Resource::Topic as i8;
    let topic = match proposal.name.as_str() {
        _ if link.phase.is_stopped() => return false,
        name if is_topic && name.starts_with(registry::ACL_PREFIX) => registry::TOPIC,
        _ if proposal.pattern_type != LITERAL => return false,
        name if is_topic => name,
        _ => return proposal.resource_type == Resource::Group as i8,
    };

    // The ACLs precede their mirror, which may replace an unused `_schemas`.
    let Some(local) = image.topic(topic) else {
        return true;
    };
    match image.links.topic(local.id()) {
        Some(mirror) => mirror.link_id == link.id && !mirror.phase.is_stopped(),
        None => topic == registry::TOPIC,
    }
}
