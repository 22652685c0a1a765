//! `GET /api/v1/audit`.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json, Parameter, Scope};
use http::Method;
use schemars::JsonSchema;
use serde::Serialize;

use super::{AuditEntry, Series, pages};
use crate::SettingsService;

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

const LIMIT: Parameter<usize> =
    Parameter::new("limit", "Entries at most: 100 by default, and up to 1,000");
const BEFORE: Parameter<String> = Parameter::new("before", "The `next` of the previous answer");
const OPERATION: Parameter<String> =
    Parameter::new("operation", "Only these operations, separated by commas");
const SUBJECT: Parameter<String> = Parameter::new("subject", "Only what this subject did");
const SEARCH: Parameter<String> = Parameter::new("search", "Only entries that contain this text");

#[derive(Serialize, JsonSchema)]
struct AuditList {
    /// Newest first.
    entries: Vec<AuditEntry>,
    /// For `before`, if there are older entries.
    next: Option<String>,
    /// Parts of the log that are damaged, so that entries are missing.
    unreadable: BTreeSet<String>,
}

struct Query {
    before: Option<String>,
    operations: Option<String>,
    subject: Option<String>,
    /// In lower case.
    search: Option<String>,
}

impl Query {
    fn names_operation(&self, fits: impl Fn(&str) -> bool) -> bool {
        self.operations.as_ref().is_none_or(|all| all.split(',').any(fits))
    }
}

impl pages::Filter for Query {
    fn may_want(&self, json: &str) -> bool {
        self.names_operation(|operation| json.contains(operation))
            && self.search.as_ref().is_none_or(|text| json.to_lowercase().contains(text))
    }

    fn wants(&self, AuditEntry { id, act, .. }: &AuditEntry) -> bool {
        self.before.as_ref().is_none_or(|before| id < before)
            && self.names_operation(|operation| operation == act.operation)
            && (self.subject.is_none() || self.subject == act.subject)
    }
}

pub(crate) fn add(api: &mut Scope<'_, SettingsService>) {
    api.add(
        (Method::GET, "/api/v1/audit"),
        "listAudit",
        "Who changed what, and when. Needs `admin`",
        list,
    )
    .for_operators()
    .parameter(&LIMIT)
    .parameter(&BEFORE)
    .parameter(&OPERATION)
    .parameter(&SUBJECT)
    .parameter(&SEARCH)
    .fails(&[409]);
}

async fn list(settings: Arc<SettingsService>, call: Call) -> Result<Json<AuditList>, Problem> {
    settings.require_origin()?;
    let limit = call.query(&LIMIT)?.unwrap_or(LIMIT_DEFAULT).clamp(1, LIMIT_MAX);
    let text = |parameter| {
        call.query::<String>(parameter).map(|text| text.filter(|text| !text.is_empty()))
    };
    let query = Query {
        before: text(&BEFORE)?,
        operations: text(&OPERATION)?,
        subject: text(&SUBJECT)?,
        search: text(&SEARCH)?.map(|text| text.to_lowercase()),
    };
    tokio::join!(settings.audit.write_now(&Series::ALL), settings.catch_up());
    let page = move || {
        let cluster = &settings.context.cluster;
        let view = cluster.view().borrow().clone();
        let (mut entries, unreadable) = pages::read(cluster, &view, limit + 1, &query);
        let next = entries.get(limit).and(entries.get(limit - 1)).map(|last| last.id.clone());
        entries.truncate(limit);
        AuditList { entries, next, unreadable }
    };
    Ok(Json(tokio::task::spawn_blocking(page).await?))
}
