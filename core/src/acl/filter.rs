//! The filters of DescribeAcls and DeleteAcls.

use super::{ALLOW, Acl, Acls, LITERAL, OPERATION_MAX, PREFIXED, RESOURCE_TYPE_MAX, WILDCARD};

/// In any field with a code, matches every code.
const ANY: i8 = 1;
/// The pattern type that selects all ACLs which apply to the named resource.
const MATCH: i8 = 2;

/// `None` matches any string.
#[derive(Debug)]
pub(crate) struct AclFilter<'a> {
    pub(crate) resource_type: i8,
    pub(crate) pattern_type: i8,
    pub(crate) name: Option<&'a str>,
    pub(crate) principal: Option<&'a str>,
    pub(crate) host: Option<&'a str>,
    pub(crate) operation: i8,
    pub(crate) permission_type: i8,
}

impl<'a> AclFilter<'a> {
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        let codes = [
            (self.resource_type, RESOURCE_TYPE_MAX),
            (self.pattern_type, PREFIXED),
            (self.operation, OPERATION_MAX),
            (self.permission_type, ALLOW),
        ];
        let is_valid = codes.iter().all(|(code, max)| (ANY..=*max).contains(code));
        is_valid
            .then_some(())
            .ok_or("The filter has an unknown type or operation.")
    }

    /// Lists the ACLs that may match. A filter for one pattern needs no full scan.
    pub(crate) fn candidates(&self, acls: &'a Acls) -> Box<dyn Iterator<Item = &'a Acl<'a>> + 'a> {
        match self.name {
            Some(name) if self.resource_type != ANY && self.pattern_type >= LITERAL => {
                Box::new(acls.of((self.resource_type, self.pattern_type, name), ""))
            }
            _ => Box::new(acls.all().iter()),
        }
    }

    pub(crate) fn matches(&self, acl: &Acl<'_>) -> bool {
        let code = |wanted: i8, found: i8| wanted == ANY || wanted == found;
        let text = |wanted: Option<&str>, found: &str| wanted.is_none_or(|wanted| wanted == found);
        let pattern = match (self.pattern_type, acl.pattern_type) {
            (MATCH, PREFIXED) => self.name.is_none_or(|name| name.starts_with(&*acl.name)),
            (MATCH, _) => acl.name == WILDCARD || text(self.name, &acl.name),
            (wanted, found) => code(wanted, found) && text(self.name, &acl.name),
        };
        pattern
            && code(self.resource_type, acl.resource_type)
            && code(self.operation, acl.operation)
            && code(self.permission_type, acl.permission_type)
            && text(self.principal, &acl.principal)
            && text(self.host, &acl.host)
    }
}
