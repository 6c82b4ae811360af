//! The endpoints that find a schema by its id or its GUID. The caller needs a permission on any of the schema's subjects.

use serde_json::{Value, json};

use super::{
    Host, Permission, Result,
    leader::unexpected_reply,
    reads::{formatted, schema_not_found, with_version},
    request::Request,
};
use crate::registry::{Code, Command, Content, Guid, Reply, Version, contexts::unqualified};

pub(super) async fn schema(request: &Request<'_, impl Host>, id: i32) -> Result<Value> {
    request.reject(&["findTags"])?;
    let found = find(request, id, Permission::Read).await?;
    let schema = formatted(request, found.content).await?;
    let mut schema = with_version(schema, &found.subject, found.version);
    if request.flag("fetchMaxId") {
        schema["maxId"] = json!(found.max_id);
    }
    // Karapace's REST proxy needs this extension.
    if request.flag("includeSubjects") {
        schema["subjects"] = uses(request, id, |subject, _| json!(subject)).await?;
    }
    Ok(schema)
}

pub(super) async fn uses(
    request: &Request<'_, impl Host>,
    id: i32,
    entry: fn(&str, i32) -> Value,
) -> Result<Value> {
    if !request.parameter("subject").is_empty() {
        // Fails if the subject has the id in another context.
        find(request, id, Permission::Describe).await?;
    }
    let uses = permitted_uses(request, id, Permission::Describe).await?;
    let with_deleted = request.flag("deleted");
    let visible = uses.iter().filter(|(_, it)| with_deleted || !it.is_deleted);
    let mut entries: Vec<Value> = visible
        .map(|(subject, it)| entry(subject, it.number))
        .collect();
    entries.dedup();
    request.page(entries)
}

pub(super) async fn by_guid(request: &Request<'_, impl Host>, guid: &str) -> Result<Value> {
    let mut all = find_all(request, guid, Permission::Read).await?.into_iter();
    let (id, content) = all.next().ok_or_else(schema_not_found)?;
    // A GUID is only an MD5 hash, and does not cover the type.
    let differs = |it: &Content| {
        it.schema_type != content.schema_type
            || it.text != content.text
            || it.references != content.references
    };
    if let Some((other, _)) = all.find(|(_, it)| differs(it)) {
        return Err(Code::NotPermitted.because(format!(
            "Schemas {id} and {other} have the same GUID; use their ids."
        )));
    }
    formatted(request, content).await
}

pub(super) async fn of_guid(request: &Request<'_, impl Host>, guid: &str) -> Result<Value> {
    let all = find_all(request, guid, Permission::Describe).await?;
    Ok(all
        .iter()
        .map(|(id, _)| json!({ "context": ".", "id": id }))
        .collect())
}

/// A schema, and one of its subjects on which the caller has the permission.
struct Found {
    content: Content,
    subject: String,
    version: Version,
    max_id: i32,
}

async fn find(request: &Request<'_, impl Host>, id: i32, permission: Permission) -> Result<Found> {
    let subject = unqualified(request.parameter("subject"))?.to_owned();
    let found = request
        .leader()
        .run(Command::Lookup { id, subject })
        .await?;
    let Reply::Found {
        content,
        uses: mut sample,
        max_id,
    } = found
    else {
        return Err(unexpected_reply());
    };
    retain_permitted(request, permission, &mut sample).await?;
    if sample.is_empty() {
        sample = permitted_uses(request, id, permission).await?;
    }
    let (subject, version) = sample.swap_remove(0);
    Ok(Found {
        content,
        subject,
        version,
        max_id,
    })
}

/// Returns the permitted schemas with a GUID. Fails if there are only others.
async fn find_all(
    request: &Request<'_, impl Host>,
    guid: &str,
    permission: Permission,
) -> Result<Vec<(i32, Content)>> {
    let guid = Guid::parse(guid).ok_or_else(schema_not_found)?;
    let (ids, mut all) = (
        request.leader().numbers(Command::Ids(guid)).await?,
        Vec::new(),
    );
    for &id in &ids {
        match find(request, id, permission).await {
            Err(error) if error.is(Code::Denied) => {}
            found => all.push((id, found?.content)),
        }
    }
    if all.is_empty() && !ids.is_empty() {
        return Err(request.deny(permission, &format!("every subject of schema {guid}")));
    }
    Ok(all)
}

/// Fails unless the caller has the permission on one of the schema's subjects.
async fn permitted_uses(
    request: &Request<'_, impl Host>,
    id: i32,
    permission: Permission,
) -> Result<Vec<(String, Version)>> {
    let Reply::Uses(mut uses) = request.leader().run(Command::Uses(id)).await? else {
        return Err(unexpected_reply());
    };
    retain_permitted(request, permission, &mut uses).await?;
    if uses.is_empty() {
        return Err(request.deny(permission, &format!("every subject of schema {id}")));
    }
    Ok(uses)
}

async fn retain_permitted<T>(
    request: &Request<'_, impl Host>,
    permission: Permission,
    uses: &mut Vec<(String, T)>,
) -> Result<()> {
    let subjects = uses.iter().map(|(subject, _)| subject);
    let permitted = request.permitted(permission, subjects).await?;
    uses.retain(|(subject, _)| permitted.contains(subject));
    Ok(())
}
