//! `kafka-configs`: reads the entities and the changes from the flags.

mod clients;
pub(crate) mod resources;

use seedlog_commands::output::print;
use seedlog_core::config::OverrideMap;

use super::{Flags, Tool, ToolError, admin::Admin, target::Target, usage};

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-configs",
    operands: "",
    flags: "bootstrap-server= bootstrap-controller= command-config= alter describe all entity-type= entity-name= entity-default \
            topic= broker= broker-logger= client-metrics= group= user= client= ip= ip-defaults broker-defaults user-defaults \
            client-defaults add-config= add-config-file= delete-config=",
    rejected: &[],
    run,
};

/// The flag of each kind of entity, and its value of `--entity-type`.
const KINDS: [(&str, &str); 8] = [
    ("topic", "topics"),
    ("client", "clients"),
    ("user", "users"),
    ("broker", "brokers"),
    ("broker-logger", "broker-loggers"),
    ("ip", "ips"),
    ("client-metrics", "client-metrics"),
    ("group", "groups"),
];

struct Entity {
    /// Its value of `--entity-type`.
    kind: &'static str,
    /// Empty for the default entity, and `None` for every entity.
    name: Option<String>,
}

impl Entity {
    fn singular(&self) -> &str {
        self.kind.strip_suffix('s').unwrap_or(self.kind)
    }
}

/// The changes of `--alter`.
pub(crate) struct Changes {
    pub(crate) added: OverrideMap,
    pub(crate) deleted: Vec<String>,
}

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let entities = entities(&mut flags)?;
    let resource = resources::resource_type(entities[0].kind);
    if entities.len() > 1
        && entities
            .iter()
            .any(|it| !matches!(it.kind, "users" | "clients"))
    {
        return Err(usage("only users and clients may be named together"));
    }
    if flags.action(&["alter", "describe"])? == "describe" {
        let all = flags.has("all");
        let target = Target::new(flags)?;
        let mut admin = Admin::new(&target)?;
        return match resource {
            Some(resource) => resources::describe(&mut admin, resource, &entities[0], all),
            None => clients::describe(&mut admin, &entities),
        };
    }
    let changes = changes(&mut flags)?;
    let (entity, is_named) = (&entities[0], entities.iter().all(|it| it.name.is_some()));
    let Some(name) = entity.name.as_deref().filter(|_| is_named) else {
        return Err(usage("--alter needs --entity-name or --entity-default"));
    };
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    match resource {
        Some(resource) => resources::alter(&mut admin, resource, name, &changes)?,
        None => clients::alter(&mut admin, &entities, &changes)?,
    }
    Ok(match name {
        "" => print(format_args!(
            "Completed updating default config for {} in the cluster.",
            entity.kind
        )),
        _ => print(format_args!(
            "Completed updating config for {} {name}.",
            entity.singular()
        )),
    }?)
}

/// Returns at least one entity.
fn entities(flags: &mut Flags) -> Result<Vec<Entity>, ToolError> {
    let name = |(_, value): (&str, Option<String>)| value.unwrap_or_default();
    let mut names = flags.take(&["entity-name", "entity-default"]).into_iter();
    let mut entities = Vec::new();
    for given in flags.values("entity-type") {
        let known = KINDS.into_iter().find(|it| it.1 == given);
        let (_, kind) =
            known.ok_or_else(|| usage(format!("--entity-type {given} is not supported")))?;
        let name = names.next().map(name);
        entities.push(Entity { kind, name });
    }
    for suffix in ["", "-defaults"] {
        for (flag, kind) in KINDS {
            let given = flags.take(&[&format!("{flag}{suffix}")]).into_iter();
            entities.extend(given.map(|it| Entity {
                kind,
                name: Some(name(it)),
            }));
        }
    }
    if entities.is_empty() || names.next().is_some() {
        return Err(usage("each entity needs an --entity-type"));
    }
    let has_default = |it: &&Entity| matches!(it.kind, "users" | "clients" | "brokers" | "ips");
    if let Some(entity) = entities
        .iter()
        .find(|it| it.name.as_deref() == Some("") && !has_default(it))
    {
        return Err(usage(format!("{} have no default entity", entity.kind)));
    }
    Ok(entities)
}

fn changes(flags: &mut Flags) -> Result<Changes, ToolError> {
    let added = match flags.value::<String>("add-config")? {
        Some(text) => pairs(&text)?,
        None => flags.configs("add-config-file")?,
    };
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "$._-".contains(it);
    if let Some(name) = added.keys().find(|it| !it.chars().all(is_allowed)) {
        return Err(usage(format!(
            "Invalid character found for config key: {name}"
        )));
    }
    let deleted: Vec<String> = flags.list("delete-config")?;
    if added.is_empty() && deleted.is_empty() {
        return Err(usage("--alter needs --add-config or --delete-config"));
    }
    if let Some(name) = deleted.iter().find(|it| added.contains_key(*it)) {
        return Err(usage(format!("{name} is both added and deleted")));
    }
    Ok(Changes { added, deleted })
}

/// Splits `a=1,b=[2,3]`. The error does not show the text, which may hold a password.
fn pairs(text: &str) -> Result<OverrideMap, ToolError> {
    let (mut pairs, mut rest) = (OverrideMap::new(), text.trim());
    let invalid = || usage("--add-config must have the form NAME=VALUE,NAME=[VALUE,VALUE]");
    while !rest.is_empty() {
        let (name, tail) = rest
            .split_once('=')
            .filter(|it| !it.0.contains([',', ']']))
            .ok_or_else(invalid)?;
        let (value, tail) = match tail.trim_start().strip_prefix('[') {
            Some(list) => list.split_once(']').ok_or_else(invalid)?,
            None => tail.split_once(',').unwrap_or((tail, "")),
        };
        pairs.insert(name.trim().to_owned(), value.trim().to_owned());
        rest = tail.trim_start().trim_start_matches(',');
    }
    Ok(pairs)
}
