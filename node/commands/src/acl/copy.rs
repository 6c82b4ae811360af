//! `seedlog link copy-acls`: adds another cluster's ACLs, if each of them acts here as it does there.

use std::collections::BTreeSet;

use seedlog_core::{
    AclFlaw, AclOrigin,
    protocol::messages::{CreateAclsRequestData, create_acls_request::AclCreation},
};

use super::{
    CLUSTER, DENY, PREFIXED, TRANSACTIONAL_ID,
    authorizer::{Authorizer, OPEN_WITHOUT_ACL},
    describe, find,
};
use crate::{
    bootstrap::{Bootstrap, CommandError},
    output::{print, print_error},
    session::{Session, check},
};

const PER_REQUEST: usize = 1_000;

/// The ACLs of another cluster, and how it reads them.
pub(crate) struct SourceAcls {
    acls: Vec<AclCreation>,
    authorizer: Authorizer,
}

/// What to do with the ACLs.
#[derive(Clone, Copy)]
pub(crate) struct CopyMode {
    pub(crate) is_dry_run: bool,
    /// Whether ACLs that act differently here are copied too.
    pub(crate) is_forced: bool,
}

impl SourceAcls {
    pub(crate) async fn read(source: &Bootstrap) -> Result<Self, CommandError> {
        let acls = find(&mut Session::new(source)?, None, None).await?;
        let authorizer = Authorizer::describe(source).await?;
        Ok(Self { acls, authorizer })
    }

    /// Adds the ACLs that `cluster` lacks. It checks all of them first, so that a refusal changes nothing.
    pub(crate) async fn copy_to(
        self,
        cluster: &Bootstrap,
        mode: CopyMode,
    ) -> Result<(), CommandError> {
        let mut session = Session::new(cluster)?;
        let existing = find(&mut session, None, None).await?;
        let here = Authorizer::describe(cluster).await?;

        // Those that an earlier copy has added are checked too: exit 0 says that all of them act alike.
        self.check(&here, mode)?;
        self.compare_defaults(&here, mode)?;
        self.warn(&existing);

        let total = self.acls.len();
        let existing = BTreeSet::from_iter(existing.iter().map(identity));
        let (invalid, mut missing): (Vec<_>, Vec<_>) = (self.acls.into_iter())
            .filter(|acl| !existing.contains(&identity(acl)))
            .partition(is_invalid);
        add(&mut session, &mut missing, mode).await?;

        let others = match invalid.len() {
            0 => "this cluster had the others".to_owned(),
            count => format!("{count} cannot be stored, and this cluster had the others"),
        };
        Ok(print(format_args!(
            "{} {} of the source's {total} ACL(s); {others}. Users, super.users and allow.everyone.if.no.acl.found are not copied.",
            mode.verb(),
            missing.len()
        ))?)
    }

    /// Names each ACL that would act differently here, and fails for them unless the copy is forced.
    fn check(&self, here: &Authorizer, mode: CopyMode) -> Result<(), CommandError> {
        // This cluster would reject these halfway, or an earlier release would store and ignore them.
        if let Some(acl) = (self.acls.iter()).find(|acl| has_subnet(acl) && !is_invalid(acl)) {
            here.require_subnets()
                .map_err(|cause| failure(format!("cannot copy `{}`: {cause}", describe(acl))))?;
        }

        let origin = AclOrigin {
            is_seedlog: self.authorizer.is_seedlog(),
            matches_subnets: self.authorizer.matches_subnets(),
        };
        let mut count = 0;
        for acl in &self.acls {
            if let Some(cause) = origin.difference(acl, |user| here.is_super_user(user)) {
                let label = if mode.is_forced { "warning: " } else { "" };
                print_error(format_args!("{label}{}: {cause}", describe(acl)));
                count += 1;
            }
        }
        match count == 0 || mode.is_forced {
            true => Ok(()),
            false => Err(failure(format!(
                "nothing was copied, because the {count} ACL(s) above would not be enforced as the source enforces them, or can deny \
                 nothing. Replace or remove them at the source. Or add --force to copy them as they are, and replace them here before \
                 you let clients in"
            ))),
        }
    }

    /// Compares what the clusters do about resources without an ACL. Fails if only this one is open, unless the copy is forced.
    fn compare_defaults(&self, here: &Authorizer, mode: CopyMode) -> Result<(), CommandError> {
        const OPEN_HERE: &str =
            "is true here but not at the source, so resources without an ACL are open to all here";
        let open = [&self.authorizer, here].map(Authorizer::may_be_open_without_acl);
        let consequence = match open {
            [Some(false), Some(true)] if !mode.is_forced => {
                return Err(failure(format!(
                    "nothing was copied: {OPEN_WITHOUT_ACL} {OPEN_HERE}; change that setting, or add --force"
                )));
            }
            [Some(false), Some(true)] => OPEN_HERE,
            [Some(true), Some(false)] => {
                "is set at the source but not here, so applications may be locked out of resources without an ACL"
            }
            [Some(true), Some(true)] if self.authorizer.hides_settings() => {
                "is true here, and the source hides its value; check that they agree"
            }
            [None, _] | [_, None] => {
                "was not compared; that needs DescribeConfigs on both clusters"
            }
            _ => return Ok(()),
        };
        print_error(format_args!("warning: {OPEN_WITHOUT_ACL} {consequence}"));
        Ok(())
    }

    /// Warns of ACLs that probably do not do what the operator expects, although the copy is exact.
    fn warn(&self, existing: &[AclCreation]) {
        // The copy removes nothing, so a right that the source has revoked since an earlier copy stays.
        let at_source = BTreeSet::from_iter(self.acls.iter().map(identity));
        let patterns = Vec::from_iter(self.acls.iter().filter(|acl| prefix(acl).is_some()));
        for acl in existing {
            if acl.permission_type != DENY
                && !at_source.contains(&identity(acl))
                && !patterns.iter().any(|pattern| is_narrowed(acl, pattern))
            {
                print_error(format_args!(
                    "warning: only this cluster has `{}`; remove it if the source has revoked it",
                    describe(acl)
                ));
            }
        }

        let is_glob = |text: &str| text.contains('*') && !matches!(text, "*" | "User:*");
        for acl in self.acls.iter().filter(|acl| acl.permission_type == DENY) {
            if is_glob(acl.principal.as_str()) || is_glob(acl.resource_name.as_str()) {
                print_error(format_args!(
                    "warning: {}: * is taken literally, as on Kafka",
                    describe(acl)
                ));
            }
        }

        let valid = self.acls.iter().filter(|acl| !is_invalid(acl));
        let of_tokens = valid
            .filter(|acl| acl.resource_type > TRANSACTIONAL_ID)
            .count();
        if of_tokens > 0 {
            print_error(format_args!(
                "warning: {of_tokens} ACL(s) concern delegation tokens, which Seedlog refuses to everyone"
            ));
        }
    }
}

impl CopyMode {
    const fn verb(self) -> &'static str {
        if self.is_dry_run {
            "Would add"
        } else {
            "Added"
        }
    }
}

/// Those that deny come first, so that a failure halfway admits nobody whom the source rejects.
async fn add(
    session: &mut Session<'_>,
    acls: &mut [AclCreation],
    mode: CopyMode,
) -> Result<(), CommandError> {
    // The first ACL on the cluster may take this command's own rights away.
    let turn = |acl: &AclCreation| match (acl.resource_type, acl.permission_type) {
        (CLUSTER, _) => 2,
        (_, DENY) => 0,
        _ => 1,
    };
    acls.sort_by_key(|acl| (turn(acl), acl.permission_type != DENY));

    let turns = acls.chunk_by(|one, next| turn(one) == turn(next));
    for chunk in turns.flat_map(|turn| turn.chunks(PER_REQUEST)) {
        if !mode.is_dry_run {
            let request = CreateAclsRequestData::default().with_creations(chunk.to_vec());
            session
                .request(None, &request, |response| {
                    let mut results = response.results.iter();
                    results.try_for_each(|row| check(row.error_code, row.error_message.as_ref()))
                })
                .await?;
        }
        for acl in chunk {
            print(format_args!("{}: {}.", mode.verb(), describe(acl)))?;
        }
    }
    Ok(())
}

fn identity(acl: &AclCreation) -> ([i8; 4], [String; 3]) {
    (
        [
            acl.resource_type,
            acl.resource_pattern_type,
            acl.operation,
            acl.permission_type,
        ],
        [&acl.resource_name, &acl.principal, &acl.host].map(ToString::to_string),
    )
}

/// Returns how the names of an ACL's resources begin, unless it is for one resource.
fn prefix(acl: &AclCreation) -> Option<&str> {
    let name = acl.resource_name.as_str();
    match acl.resource_pattern_type {
        PREFIXED => Some(name),
        _ => (name == "*").then_some(""),
    }
}

/// Returns whether an ACL is what a link makes of a pattern, for one of its mirrors or groups.
fn is_narrowed(acl: &AclCreation, pattern: &AclCreation) -> bool {
    let codes = |it: &AclCreation| [it.resource_type, it.operation, it.permission_type];
    codes(acl) == codes(pattern)
        && (&acl.principal, &acl.host) == (&pattern.principal, &pattern.host)
        && prefix(pattern).is_some_and(|it| acl.resource_name.as_str().starts_with(it))
}

fn has_subnet(acl: &AclCreation) -> bool {
    acl.host.as_str().contains('/')
}

fn is_invalid(acl: &AclCreation) -> bool {
    matches!(AclFlaw::of(acl), Some(AclFlaw::Invalid(_)))
}

fn failure(message: String) -> CommandError {
    CommandError::Message(message.into())
}
