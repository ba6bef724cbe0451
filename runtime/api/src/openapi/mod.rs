//! Generates the OpenAPI description of `/tepui/v1` from the table of routes and their types.
//!
//! Only tests compile this module and the derives of `JsonSchema`. A test compares the result with
//! `openapi.json`, which the masters serve.

mod parameters;
mod schemas;
mod stand_ins;
mod tests;

pub(crate) use stand_ins::{Definition, Principal, SchedulerReport, TaskInfo, Token};

use crate::error::{ErrorBody, ErrorCode};
use crate::model::Event;
use crate::routes::{Access, LOCAL_ROUTES, LocalRoute, Method, OPERATIONS, PREFIX, ROUTES, Route};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::{Map, Value, json};

const INTRODUCTION: &str = "The JSON API of a Tepui cluster. Any master accepts a request, and \
    forwards it to the leader. Send `Accept: application/json`, or else some errors are plain \
    text. Later releases add operations, fields and values of enumerations, so ignore those that \
    you do not know. The manual's page `reference/api.md` explains previews and errors.";

type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// What the description says about a route, beyond its method, path and permission.
pub(crate) struct Operation {
    pub id: &'static str,
    pub description: &'static str,
    /// The names of the query parameters. Those with a hyphen are in quotes.
    pub query: &'static [&'static str],
    pub request: Option<SchemaOf>,
    pub response: Option<SchemaOf>,
}

/// A field with a default is optional in a request but required in a response, so each direction
/// has its own generator.
struct Generators {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

fn description() -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    let mut generators = Generators {
        requests: settings.clone().for_deserialize().into_generator(),
        responses: settings.for_serialize().into_generator(),
    };
    let mut paths = json!({});
    for (route, operation) in ROUTES.iter().zip(OPERATIONS) {
        let method = route.method.name().to_lowercase();
        paths[path_template(route)][method] = describe(route, operation, &mut generators);
    }
    for route in LOCAL_ROUTES {
        paths[format!("{PREFIX}/{}", route.path)]["get"] =
            describe_local(route, &mut generators.responses);
    }
    let errors = error_responses(&mut generators.responses);
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Tepui", "version": "1", "description": INTRODUCTION },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas::components(&mut generators),
            "responses": errors,
            "securitySchemes": { "token": {
                "type": "http",
                "scheme": "bearer",
                "description": "A principal's token. Only a secure cluster requires it.",
            }},
        },
    })
}

fn path_template(route: &Route) -> String {
    let mut path = format!("{PREFIX}/{}", route.path);
    for name in route.scope.path_parameters() {
        path = path.replacen('*', &format!("{{{name}}}"), 1);
    }
    path.trim_end_matches('/').to_string()
}

/// The group of a route. Generators make a module or a class of each.
fn tag(path: &str) -> &'static str {
    match path.split('/').next().unwrap_or_default() {
        "tasks" | "sandboxes" => "tasks",
        "apps" | "usage" | "log" | "deployments" | "volumes" | "backups" | "images"
        | "releases" => "apps",
        "jobs" | "calendar" | "graph" | "queue" => "jobs",
        "secrets" | "principals" | "tokens" | "audit" => "access",
        "operations" => "operations",
        "change" | "act" | "define" => "changes",
        _ => "cluster",
    }
}

fn response(description: &str, media_type: &str, schema: &Value) -> Value {
    json!({ "description": description, "content": { media_type: { "schema": schema } } })
}

fn json_response(schema: &Value) -> Value {
    response("Success.", "application/json", schema)
}

fn text_response(description: &str, media_type: &str) -> Value {
    response(description, media_type, &json!({ "type": "string" }))
}

fn describe(route: &Route, operation: &Operation, generators: &mut Generators) -> Value {
    let text = operation.description.trim();
    let (summary, details) = text.split_once(". ").unwrap_or((text, ""));
    let permission = format!("Requires the permission `{}`. {details}", route.verb.name());
    let mut parameters = Vec::new();
    if route.path.contains('*') {
        let names = route.scope.path_parameters().iter();
        parameters.extend(names.map(|name| parameters::in_path(name)));
    }
    for name in operation.query {
        parameters.push(parameters::in_query(route.path, name.trim_matches('"')));
    }
    let mut described = json!({
        "operationId": operation.id,
        "tags": [tag(route.path)],
        "summary": summary.trim_end_matches('.'),
        "description": permission.trim_end(),
        "parameters": parameters,
        "responses": successes(operation, &mut generators.responses),
    });
    add_errors(
        &mut described,
        &[400, 401, 403, 404, 421, 429, 500, 502, 503],
    );
    if route.method == Method::Post {
        let content = match operation.request {
            Some(schema) => {
                json!({ "application/json": { "schema": schema(&mut generators.requests) } })
            }
            None => {
                let schema = generators.requests.subschema_for::<stand_ins::EditorForm>();
                json!({ "application/x-www-form-urlencoded": { "schema": schema } })
            }
        };
        described["requestBody"] = json!({ "required": true, "content": content });
        add_errors(&mut described, &[408, 409, 413]);
    }
    if operation.id == "preview_cancellation" {
        add_errors(&mut described, &[409]);
    }
    if operation.id == "download_task_file" {
        add_errors(&mut described, &[410]);
    }
    described
}

fn successes(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    match operation.id {
        "watch_events" => {
            let text = "An endless stream of server-sent events.";
            json!({ "200": text_response(text, "text/event-stream") })
        }
        "open_terminal" => {
            let text = "One JSON object on each line, until the shell exits: first `input`, the \
                        path that takes what the user types, then `output` in base64, and at last \
                        `closed` with the reason.";
            json!({ "200": text_response(text, "application/x-ndjson") })
        }
        "download_task_file" => {
            let bytes = json!({ "type": "string", "format": "binary" });
            json!({
                "200": response("The whole file.", "application/octet-stream", &bytes),
                "206": response("The rest of the file.", "application/octet-stream", &bytes),
            })
        }
        _ => {
            let schema = operation.response.expect("each route has a response");
            json!({ "200": json_response(schema(generator).as_value()) })
        }
    }
}

fn describe_local(route: &LocalRoute, generator: &mut SchemaGenerator) -> Value {
    let mut described = match route.path {
        "ready" => json!({
            "operationId": "check_ready",
            "summary": "Whether this master can handle requests",
            "responses": { "200": text_response("It can. Otherwise 503.", "text/plain") },
        }),
        "leads" => json!({
            "operationId": "check_leads",
            "summary": "Whether this master leads",
            "responses": { "200": text_response("It leads. Otherwise 503.", "text/plain") },
        }),
        "openapi.json" => json!({
            "operationId": "get_openapi",
            "summary": "This description",
            "responses": {
                "200": json_response(generator.subschema_for::<stand_ins::OpenApi>().as_value()),
            },
        }),
        "next-change" => json!({
            "operationId": "wait_for_change",
            "summary": "Waits until the registry changes, where schedulers store their progress",
            "parameters": [
                parameters::in_query(route.path, "after"),
                parameters::in_query(route.path, "millis"),
            ],
            "responses": {
                "200": { "description": "The registry has a later version." },
                "204": { "description": "The time is over." },
            },
        }),
        "history" => json!({
            "operationId": "get_master_history",
            "summary": "This master's timeline, for the other masters",
            "parameters": [parameters::in_query(route.path, "after")],
            "responses": {
                "200": json_response(generator.subschema_for::<Vec<Event>>().as_value()),
            },
        }),
        "disk" => json!({
            "operationId": "get_master_disk",
            "summary": "The state of this master's disk, for the leader",
            "responses": {
                "200": json_response(generator.subschema_for::<stand_ins::Disk>().as_value()),
            },
        }),
        path => panic!("describe the route {path} here"),
    };
    let access = match route.access {
        Access::Public => "Every client may call it, even without TLS.",
        Access::Anybody => "Every client may call it.",
        Access::Viewers => "Requires the permission `view_cluster`.",
        Access::Administrators => "Only administrators may call it.",
    };
    described["description"] = json!(format!("Each master answers this itself. {access}"));
    described["tags"] = json!(["master"]);
    if matches!(route.access, Access::Public | Access::Anybody) {
        described["security"] = json!([]);
    }
    add_errors(&mut described, &[400, 401, 403, 429, 503]);
    described
}

fn add_errors(operation: &mut Value, statuses: &[u16]) {
    for status in statuses {
        operation["responses"][status.to_string()] =
            json!({ "$ref": format!("#/components/responses/Error{status}") });
    }
}

/// One response for each status. Its extension `x-codes` lists the codes that have this status.
fn error_responses(generator: &mut SchemaGenerator) -> Map<String, Value> {
    let schema = generator.subschema_for::<ErrorBody>();
    let codes = ErrorCode::json_schema(generator).to_value();
    let mut responses = Map::new();
    for code in codes["oneOf"].as_array().unwrap() {
        let name = code["const"].as_str().unwrap();
        let status = ErrorCode::deserialize(&code["const"]).unwrap().status();
        let response = responses.entry(format!("Error{status}")).or_insert(json!({
            "description": "An error with one of these codes:",
            "content": {
                "application/json": { "schema": schema },
                "text/plain": { "schema": { "type": "string" } },
            },
            "x-codes": [],
        }));
        let previous = response["description"].as_str().unwrap();
        let meaning = code["description"].as_str().unwrap();
        response["description"] = json!(format!("{previous}\n- `{name}`: {meaning}"));
        response["x-codes"]
            .as_array_mut()
            .unwrap()
            .push(name.into());
    }
    responses
}
