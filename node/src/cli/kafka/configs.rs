//! `kafka-configs`.

use clap::ValueEnum as _;
use seedlog_core::{
    config::OverrideMap,
    ids::NodeId,
    protocol::messages::{
        DescribeConfigsRequestData, describe_configs_request::DescribeConfigsResource,
    },
};

use super::{Flags, Tool, ToolError, console::read_file, target::Target, topics, usage};
use crate::cli::{
    bootstrap::block_on,
    extended_session::{ExtendedSession, check, wire},
    output::print,
    user::{self, Mechanism},
};

pub(super) const TOOL: Tool = Tool {
    name: "kafka-configs",
    operands: "",
    flags: "bootstrap-server= command-config= alter describe all entity-type= entity-name= entity-default topic= broker= group= user= \
            client= ip= ip-defaults broker-defaults user-defaults client-defaults add-config= add-config-file= delete-config=",
    run,
};

const KINDS: [&str; 6] = ["topic", "broker", "group", "user", "client", "ip"];

/// One of [`KINDS`], and which of them.
type Entity = (&'static str, Name);

enum Name {
    One(String),
    Default,
    Every,
}

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let entities = entities(&mut flags)?;
    if flags.action(&["alter", "describe"])? == "describe" {
        let all = flags.has("all");
        return describe(&Target::new(flags)?, &entities, all);
    }
    let added = match flags.value::<String>("add-config")? {
        Some(text) => pairs(&text)?,
        None => read_file(&mut flags, "add-config-file")?,
    };
    let deleted = flags.values("delete-config").join(",");
    let deleted = Vec::from_iter(
        deleted
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty()),
    );
    if added.is_empty() && deleted.is_empty() {
        return Err(usage("--alter needs --add-config or --delete-config"));
    }
    if let Some(name) = deleted.iter().find(|it| added.contains_key(**it)) {
        return Err(usage(format!("{name} is both added and deleted")));
    }
    if entities.iter().any(|it| matches!(it.1, Name::Every)) {
        return Err(usage("--alter needs --entity-name or --entity-default"));
    }
    alter(&Target::new(flags)?, &entities, &added, &deleted)
}

fn entities(flags: &mut Flags) -> Result<Vec<Entity>, ToolError> {
    let name = |(_, value): (&str, Option<String>)| value.map_or(Name::Default, Name::One);
    let mut names = flags.take(&["entity-name", "entity-default"]).into_iter();
    let mut entities = Vec::new();
    for plural in flags.values("entity-type") {
        let kind = KINDS
            .into_iter()
            .find(|it| plural.strip_suffix('s') == Some(it));
        let kind = kind.ok_or_else(|| usage(format!("--entity-type {plural} is not supported")))?;
        entities.push((kind, names.next().map_or(Name::Every, name)));
    }
    for kind in KINDS {
        let given = flags.take(&[kind, &format!("{kind}-defaults")]);
        entities.extend(given.into_iter().map(|it| (kind, name(it))));
    }
    if entities.is_empty() || names.next().is_some() {
        return Err(usage("each entity needs an --entity-type"));
    }
    Ok(entities)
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

fn alter(
    target: &Target,
    entities: &[Entity],
    added: &OverrideMap,
    deleted: &[&str],
) -> Result<(), ToolError> {
    let set = Vec::from_iter(added.iter().map(|(name, value)| format!("{name}={value}")));
    let mut names = added
        .keys()
        .map(String::as_str)
        .chain(deleted.iter().copied());
    let has_credential = names.any(|it| it.starts_with("SCRAM-"));
    let (command, mut words) = match entities {
        [("user", Name::One(user))] if has_credential && deleted.is_empty() => {
            return set_passwords(target, user, added);
        }
        _ if has_credential => {
            return Err(usage(
                "SCRAM credentials can only be added, for one user; see `seedlog user`",
            ));
        }
        [("topic", Name::One(topic))] => {
            let mut words = vec![format!("--topic={topic}")];
            words.extend(set.iter().map(|it| format!("--config={it}")));
            words.extend(deleted.iter().map(|it| format!("--delete-config={it}")));
            return target.run("topic alter", &words);
        }
        [("broker", Name::Default)] => ("config", Vec::new()),
        [(kind @ ("broker" | "group"), Name::One(name))] => {
            ("config", vec![format!("--{kind}={name}")])
        }
        _ => ("quota", quota_entity(entities)?),
    };
    words.push("--".to_owned());
    let deleted = Vec::from_iter(deleted.iter().map(|it| (*it).to_owned()));
    for (verb, operands) in [("set", set), ("delete", deleted)] {
        if !operands.is_empty() {
            target.run(
                &format!("{command} {verb}"),
                &[&words[..], &operands].concat(),
            )?;
        }
    }
    Ok(())
}

fn quota_entity(entities: &[Entity]) -> Result<Vec<String>, ToolError> {
    let mut words = Vec::new();
    for (kind, name) in entities {
        let flag = match *kind {
            "user" | "ip" => *kind,
            "client" => "client-id",
            _ => return Err(usage(format!("name one {kind}, and no other entity"))),
        };
        match name {
            Name::One(name) => words.push(format!("--{flag}={name}")),
            Name::Default => words.push(format!("--default-{flag}")),
            Name::Every => {}
        }
    }
    Ok(words)
}

fn set_passwords(target: &Target, name: &str, added: &OverrideMap) -> Result<(), ToolError> {
    let credentials = added.iter().map(|(mechanism, text)| {
        let (iterations, rest) = match text.strip_prefix("iterations=") {
            Some(rest) => rest.split_once(',')?,
            None => ("4096", text.as_str()),
        };
        let password = rest.strip_prefix("password=").filter(|it| !it.is_empty())?;
        Some((
            Mechanism::from_str(mechanism, false).ok()?,
            iterations.parse().ok()?,
            password,
        ))
    });
    let credentials: Vec<_> = credentials.collect::<Option<_>>().ok_or_else(|| {
        usage(
            "expected only credentials, such as SCRAM-SHA-512=[iterations=8192,password=PASSWORD]",
        )
    })?;
    block_on(async {
        let mut session = ExtendedSession::new(&target.bootstrap)?;
        for (mechanism, iterations, password) in credentials {
            user::set_password(&mut session, (name, password), &[mechanism], iterations).await?;
        }
        Ok(())
    })?;
    Ok(print(format_args!(
        "Completed updating config for user {name}."
    ))?)
}

fn describe(target: &Target, entities: &[Entity], all: bool) -> Result<(), ToolError> {
    let (kind, names) = match entities {
        [(kind @ ("topic" | "broker" | "group"), Name::One(name))] => (*kind, vec![name.clone()]),
        [("topic", Name::Every)] => ("topic", topics::matching(target, ".*", false)?),
        [("broker", Name::Default)] => ("broker", vec![String::new()]),
        [("broker", Name::Every)] => {
            let brokers = target.metadata(false)?.brokers;
            let ids = brokers.iter().map(|it| it.node_id.to_string());
            ("broker", ids.chain([String::new()]).collect())
        }
        _ => {
            target.run("quota list", &quota_entity(entities)?)?;
            return match entities {
                [("user", Name::One(name))] => describe_credentials(target, Some(name)),
                [("user", Name::Every)] => describe_credentials(target, None),
                _ => Ok(()),
            };
        }
    };
    names
        .iter()
        .try_for_each(|name| describe_resource(target, kind, name, all))
}

fn describe_credentials(target: &Target, only: Option<&str>) -> Result<(), ToolError> {
    let all =
        block_on(async { user::credentials(&mut ExtendedSession::new(&target.bootstrap)?).await })?;
    for (name, code, iterations) in all.iter().filter(|it| only.is_none_or(|name| name == it.0)) {
        let bits = if *code == Mechanism::Sha256 as i8 {
            256
        } else {
            512
        };
        print(format_args!(
            "SCRAM credential configs for user-principal '{name}' are SCRAM-SHA-{bits}=iterations={iterations}"
        ))?;
    }
    Ok(())
}

fn describe_resource(target: &Target, kind: &str, name: &str, all: bool) -> Result<(), ToolError> {
    // Kafka's codes of the resource type, and of the source of its dynamic values.
    let (resource, source) = match (kind, name) {
        ("topic", _) => (2, 1),
        ("group", _) => (32, 8),
        (_, "") => (4, 3),
        _ => (4, 2),
    };
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource)
        .with_resource_name(wire(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequestData::default().with_resources(vec![resource]);
    let broker = name.parse().ok().filter(|_| kind == "broker").map(NodeId);
    let response = block_on(async {
        ExtendedSession::new(&target.bootstrap)?
            .request(broker, &request, |response| {
                let mut results = response.results.iter();
                results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
            })
            .await
    })?;
    let scope = if all { "All" } else { "Dynamic" };
    match name {
        "" => print("Default configs for brokers in the cluster are:"),
        _ => print(format_args!("{scope} configs for {kind} {name} are:")),
    }?;
    let configs = response.results.iter().flat_map(|it| &it.configs);
    for config in configs.filter(|it| all || it.config_source == source) {
        let value = config.value.as_ref().map_or("null", |it| it.as_str());
        print(format_args!(
            "  {}={value} sensitive={}",
            config.name, config.is_sensitive
        ))?;
    }
    Ok(())
}
