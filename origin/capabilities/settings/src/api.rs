//! `/api/v1/settings`.

use std::sync::Arc;

use axum::response::{IntoResponse as _, Response};
use headwater_config::json::Values;
use headwater_config::{AnyList, Entry};
use headwater_http::api::{
    Answer, Call, Created, Json, NoContent, Operation, Output, Parameter, Scope,
};
use headwater_http::{Problem, errors};
use http::header::{ETAG, HeaderName, IF_MATCH, IF_NONE_MATCH};
use http::{Method, StatusCode};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::change::{Change, Verb, list_named};
use crate::views::{EntryView, SectionView};
use crate::writer::Done;
use crate::{SettingsError, SettingsService};

const ID_BYTES_MAX: usize = 128;
/// What [`is_id`] checks, for users.
pub const ID_RULE: &str = "an id has up to 128 letters, digits and ._~@- (no slash)";

const SECTION: Parameter<String> =
    Parameter::new("section", "A list section of the configuration, such as `pull`");
const ID: Parameter<String> =
    Parameter::new("id", "A name of your choice: letters, digits and `._~@-`");
const STREAM: Parameter<String> =
    Parameter::new("stream", "Only entries that name or match this stream");
const SEARCH: Parameter<String> =
    Parameter::new("search", "Only entries whose id or values contain this text");
const OFFSET: Parameter<usize> = Parameter::new("offset", "Entries to skip");
const LIMIT: Parameter<usize> = Parameter::new("limit", "Entries at most. By default all");
const MATCH: Parameter<String> =
    Parameter::new("If-Match", "The `etag` that the entry must still have");
const NONE_MATCH: Parameter<String> =
    Parameter::new("If-None-Match", "`*`: the entry must not exist yet");

pub(crate) fn add(api: &mut Scope<'_, SettingsService>) {
    const ONE: &str = "/api/v1/settings/{section}/{id}";
    fn of_section(operation: &mut Operation) -> &mut Operation {
        operation.for_operators().parameter(&SECTION).fails(&[404, 409])
    }
    /// Its line in the audit log is committed with it.
    fn changing(operation: &mut Operation) -> &mut Operation {
        of_section(operation)
            .parameter(&ID)
            .parameter(&MATCH)
            .audited(false)
            .fails(&[404, 409, 412, 422])
    }
    let summary = "The sections that can be stored, with their keys. Needs `admin`";
    api.add((Method::GET, "/api/v1/settings"), "listSettingsSections", summary, sections)
        .for_operators()
        .fails(&[409]);
    let summary = "A section's entries, in the order in which they apply. Needs `admin`";
    of_section(api.add((Method::GET, "/api/v1/settings/{section}"), "listSettings", summary, list))
        .parameter(&STREAM)
        .parameter(&SEARCH)
        .parameter(&OFFSET)
        .parameter(&LIMIT);
    of_section(api.add((Method::GET, ONE), "getSetting", "One entry. Needs `admin`", get))
        .parameter(&ID);
    let summary = "Stores an entry for all nodes, or replaces it";
    changing(api.add((Method::PUT, ONE), "putSetting", summary, put)).parameter(&NONE_MATCH);
    let summary = "Changes some keys of an entry; `null` restores a key's default";
    changing(api.add((Method::PATCH, ONE), "patchSetting", summary, patch));
    changing(api.add((Method::DELETE, ONE), "deleteSetting", "Deletes an entry", delete));
}

#[derive(Serialize, JsonSchema)]
struct SettingsSectionList {
    sections: Vec<SectionView>,
}

#[derive(Serialize, JsonSchema)]
struct SettingList {
    entries: Vec<EntryView>,
    /// The number without `offset` and `limit`.
    total: usize,
}

/// The keys of the section in the configuration file, and `order` where the first match counts.
#[derive(Deserialize, JsonSchema)]
struct EntryBody(Values);

/// An entry with its `ETag`.
struct Tagged<const MAY_BE_NEW: bool>(Done);

impl<const MAY_BE_NEW: bool> Output for Tagged<MAY_BE_NEW> {
    fn respond(self) -> Response {
        let Done { is_new, entry } = self.0;
        let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
        (status, entry.as_ref().map(|entry| [(ETAG, entry.etag.clone())]), Json(entry))
            .into_response()
    }

    fn describe(generator: &mut SchemaGenerator) -> Vec<Answer> {
        let mut answers = Json::<EntryView>::describe(generator);
        if MAY_BE_NEW {
            answers.extend(Created::<EntryView>::describe(generator));
        }
        answers
    }
}

async fn sections(
    settings: Arc<SettingsService>,
    _: Call,
) -> Result<Json<SettingsSectionList>, Problem> {
    settings.require_origin()?;
    let catalog = settings.store.catalog();
    let describe =
        |list: &dyn AnyList| SectionView::of(list, catalog.count_in(list.example().name()));
    let sections = catalog.file.lists().into_iter().map(describe).collect();
    Ok(Json(SettingsSectionList { sections }))
}

async fn list(settings: Arc<SettingsService>, call: Call) -> Result<Json<SettingList>, Problem> {
    settings.require_origin()?;
    let (section, stream) = (call.name("section")?, call.query_stream(&STREAM)?);
    let search =
        call.query(&SEARCH)?.filter(|text| !text.is_empty()).map(|text| text.to_lowercase());
    let (offset, limit) =
        (call.query(&OFFSET)?.unwrap_or(0), call.query(&LIMIT)?.unwrap_or(usize::MAX));
    settings.catch_up().await;
    let (file, mut stored): (_, Vec<_>) = {
        let catalog = settings.store.catalog();
        catalog.check_whole()?;
        (Arc::clone(&catalog.file), catalog.entries(&section).cloned().collect())
    };
    // Thousands of entries would hold up the viewers on this thread.
    let page = move || {
        let list = list_named(&file, &section)?;
        let is_ordered = list.traits().is_ordered;
        let matches = |entry: &dyn Entry| {
            stream.as_ref().is_none_or(|stream| entry.selection().includes(stream))
        };
        let in_file = list.entries().into_iter().enumerate().filter(|(_, entry)| matches(*entry));
        let mut in_file: Vec<_> =
            in_file.map(|(position, entry)| EntryView::of_file(position, entry)).collect();
        stored.retain(|stored| stored.entry.as_deref().is_none_or(matches));
        if let Some(text) = &search {
            in_file.retain(|view| view.mentions(text));
            stored.retain(|stored| EntryView::stored(stored, is_ordered).mentions(text));
        }
        let total = in_file.len() + stored.len();
        let stored = stored.iter().skip(offset.saturating_sub(in_file.len()));
        let all = in_file
            .into_iter()
            .skip(offset)
            .chain(stored.map(|stored| EntryView::stored(stored, is_ordered)));
        Ok(Json(SettingList { entries: all.take(limit).collect(), total }))
    };
    tokio::task::spawn_blocking(page).await?
}

fn in_file(list: &dyn AnyList, id: &str) -> Option<EntryView> {
    let entries = list.entries().into_iter().enumerate();
    entries.map(|(position, entry)| EntryView::of_file(position, entry)).find(|view| view.id == id)
}

async fn get(settings: Arc<SettingsService>, call: Call) -> Result<Tagged<false>, Problem> {
    settings.require_origin()?;
    let (section, id) = (call.name("section")?, call.name("id")?);
    settings.catch_up().await;
    let catalog = settings.store.catalog();
    catalog.check_whole()?;
    let list = list_named(&catalog.file, &section)?;
    let stored = catalog
        .get(&section, &id)
        .map(|stored| EntryView::stored(stored, list.traits().is_ordered));
    let entry = stored
        .or_else(|| in_file(list, &id))
        .ok_or_else(|| SettingsError::no_entry(&section, &id))?;
    Ok(Tagged(Done { is_new: false, entry: Some(entry) }))
}

async fn put(
    settings: Arc<SettingsService>,
    call: Call<EntryBody>,
) -> Result<Tagged<true>, Problem> {
    change(settings, &call, Verb::Put, body(&call).await?).await.map(Tagged)
}

async fn patch(
    settings: Arc<SettingsService>,
    call: Call<EntryBody>,
) -> Result<Tagged<false>, Problem> {
    change(settings, &call, Verb::Patch, body(&call).await?).await.map(Tagged)
}

async fn delete(settings: Arc<SettingsService>, call: Call) -> Result<NoContent, Problem> {
    change(settings, &call, Verb::Delete, Values::new()).await.map(|_| NoContent)
}

/// Any media type will do, such as `application/merge-patch+json`: no form can send these methods.
async fn body(call: &Call<EntryBody>) -> Result<Values, Problem> {
    let body = call.optional_body().await?;
    body.map(|body| body.0).ok_or_else(|| errors::invalid("send the entry's keys as a JSON object"))
}

async fn change<B>(
    settings: Arc<SettingsService>,
    call: &Call<B>,
    verb: Verb,
    body: Values,
) -> Result<Done, Problem> {
    settings.require_origin()?;
    let (section, id) = (call.name("section")?, call.name("id")?);
    check_id(&settings, &section, &id)?;
    let header = |name: HeaderName| {
        let values = call.parts.headers.get_all(name).iter();
        let values: Vec<_> =
            values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        (!values.is_empty()).then(|| values.join(","))
    };
    let (if_match, if_none_match) = (header(IF_MATCH), header(IF_NONE_MATCH));
    let node = settings.context.node_name();
    let change = Change { verb, section, id, body, if_match, if_none_match, act: call.act(), node };
    Ok(Box::pin(settings.change(change)).await?)
}

/// Whether an entry may have this id.
pub fn is_id(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._~@-".contains(&byte);
    text.len() <= ID_BYTES_MAX && text.bytes().all(is_allowed) && !["", ".", ".."].contains(&text)
}

fn check_id(settings: &SettingsService, section: &str, id: &str) -> Result<(), Problem> {
    // An encoded slash in the id has become part of the section.
    if !is_id(id) || section.contains('/') {
        return Err(errors::invalid(ID_RULE));
    }
    let catalog = settings.store.catalog();
    let list = list_named(&catalog.file, section)?;
    let is_reserved = id.strip_prefix("file-").is_some_and(|number| number.parse::<u32>().is_ok());
    if is_reserved || catalog.get(section, id).is_none() && in_file(list, id).is_some() {
        return Err(SettingsError::ReadOnly(id.to_owned()).into());
    }
    Ok(())
}
