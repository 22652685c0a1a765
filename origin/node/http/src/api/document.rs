//! Writes the OpenAPI 3.1 document of a table of operations.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::{Answer, Operation, template};
use crate::problem::{Members, PROBLEM_TYPE};

pub(super) const PATH: &str = "/api/v1/openapi.json";
const JSON: &str = "application/json";
const ABOUT: &str = "The current state of a node and its cluster. Errors are \
    application/problem+json (RFC 9457). The node's own machine needs no credentials. Other clients \
    need a token or user with the right `api` to read (unless [auth] open = true), and `admin` to \
    change anything. To moderate a room, `moderate` suffices, and to run a sale, `clerk`. \
    A change to a room may carry `Idempotency-Key`, so that a repeat acts once. Unknown members of a body are \
    refused. Unknown parameters of a query are ignored, and named in the header `Warning`.";
const STREAM: &str = "A stream's name: 1 to 8 segments joined by slashes";
/// Of access control, and of the node's limits.
const ALL_FAIL: [u16; 4] = [401, 403, 429, 503];
const BODIES_FAIL: [u16; 4] = [400, 408, 413, 415];

/// A parameter of an operation.
pub(super) struct Described {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) schema: fn(&mut SchemaGenerator) -> Schema,
}

/// A type may be read differently than it is written, so requests have a generator of their own.
struct Generators {
    requests: SchemaGenerator,
    answers: SchemaGenerator,
}

pub(super) fn of(operations: &[Arc<Operation>]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
    });
    let inline = settings.clone().with(|settings| settings.inline_subschemas = true);
    let mut generators = Generators {
        requests: inline.for_deserialize().into_generator(),
        answers: settings.for_serialize().into_generator(),
    };
    let mut paths = json!({ PATH: { "get": {
        "operationId": "getOpenApi",
        "summary": "This document",
        "tags": ["node"],
        "security": [],
        "responses": { "200": content("OpenAPI 3.1", JSON, json!({ "type": "object" })) },
    }}});
    for operation in operations {
        let method = operation.method.as_str().to_lowercase();
        paths[operation.path][method] = describe(operation, &mut generators);
    }
    let problem = generators.answers.subschema_for::<Members>();
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Headwater", "version": "1", "description": ABOUT },
        "servers": [{ "url": "/" }],
        "security": [{}, { "token": [] }, { "user": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer", "bearerFormat": "JWT" },
                "user": { "type": "http", "scheme": "basic" },
            },
            "responses": { "Problem": content("An error", PROBLEM_TYPE, problem.into()) },
            "schemas": generators.answers.take_definitions(true),
        },
    })
}

fn content(description: &str, media_type: &str, schema: Value) -> Value {
    json!({ "description": description, "content": { media_type: { "schema": schema } } })
}

fn failure(status: u16) -> Value {
    let description = match status {
        400 => "The path, the query or the body is wrong",
        401 => "Credentials are missing or invalid",
        403 => "The caller lacks the right",
        404 => "It does not exist",
        408 => "The body came too slowly",
        409 => "The present state does not allow it",
        412 => "Another writer has changed it",
        413 => "The body is too large",
        415 => "The body is not application/json",
        422 => "The content is refused; `detail` names the cause",
        429 => "The caller has reached a limit",
        503 => "It cannot be done now; with Retry-After, try again",
        _ => "It is refused",
    };
    json!({ "$ref": "#/components/responses/Problem", "description": description })
}

/// The path's first segment below the API's root, by which generators group operations.
fn tag(path: &str) -> Option<&str> {
    path.trim_start_matches("/api/v1").split('/').nth(1)
}

fn describe(operation: &Operation, generators: &mut Generators) -> Value {
    let parameters = parameters(operation, &mut generators.requests);
    let body = (operation.input)(&mut generators.requests);
    let mut failures = [&ALL_FAIL, operation.failures].concat();
    failures.extend((!parameters.is_empty()).then_some(400));
    failures.extend(body.iter().flat_map(|_| BODIES_FAIL));
    let mut responses: BTreeMap<_, _> =
        failures.into_iter().map(|status| (status, failure(status))).collect();
    for answer in (operation.output)(&mut generators.answers) {
        responses.extend([match answer {
            Answer::Json(status, schema) => (status.as_u16(), content("Done", JSON, schema.into())),
            Answer::File => {
                let bytes = json!({ "type": "string", "contentMediaType": operation.media_type });
                (200, content("The file", operation.media_type, bytes))
            }
            Answer::NoContent => (204, json!({ "description": "Done" })),
        }]);
    }
    let mut described = json!({
        "operationId": operation.id,
        "summary": operation.summary,
        "tags": [tag(operation.path)],
        "parameters": parameters,
        "responses": responses,
    });
    if let Some(schema) = body {
        let mut content = json!({ JSON: { "schema": schema } });
        for &media_type in &operation.other_inputs {
            content[media_type] = json!({ "schema": { "type": "string" } });
        }
        described["requestBody"] = json!({ "required": operation.needs_body, "content": content });
    }
    described
}

fn parameters(operation: &Operation, generator: &mut SchemaGenerator) -> Vec<Value> {
    let in_path: Vec<_> = template::names(operation.path).collect();
    let mut all = Vec::new();
    for name in &in_path {
        let own = operation.parameters.iter().find(|parameter| parameter.name == *name);
        let about = own.map(|own| own.description).or((*name == "stream").then_some(STREAM));
        all.push(json!({
            "name": name, "in": "path", "required": true, "schema": { "type": "string" },
            "description": about.map_or_else(|| format!("The {name}"), str::to_owned),
        }));
    }
    for Described { name, description, schema } in &operation.parameters {
        if !in_path.contains(name) {
            let schema = schema(generator);
            let place = if name.starts_with("If-") { "header" } else { "query" };
            all.push(
                json!({ "name": name, "in": place, "description": description, "schema": schema }),
            );
        }
    }
    all
}
