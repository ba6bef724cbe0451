//! Schemas for what has no derived one: types of other packages, requests that are read by hand,
//! and free-form objects. The process test `secure::openapi` compares them with real responses.

#![expect(dead_code, reason = "only the schemas of these types are used")]

use crate::act::Act;
use crate::change::Change;
use crate::model::Amounts;
use crate::routes::Streamed;
use crate::routes::act::ActRequest;
use crate::routes::change::{ChangeOptions, ChangeRequest};
use crate::time::Moment;
use crate::view::Pairs;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Gives a type the schema of another one.
macro_rules! same_schema {
    ($($type:ty => $other:ty),+) => {$(
        impl JsonSchema for $type {
            fn inline_schema() -> bool {
                <$other>::inline_schema()
            }

            fn schema_name() -> Cow<'static, str> {
                <$other>::schema_name()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                <$other>::json_schema(generator)
            }
        }
    )+};
}

same_schema! {
    Amounts => crate::model::Units,
    Pairs => Labels,
    Streamed => String,
    ChangeRequest => ChangeBody,
    ActRequest => ActBody
}

impl JsonSchema for Moment {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Moment".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "date-time" })
    }
}

type Object = serde_json::Map<String, serde_json::Value>;

/// An app, pod, group, job or submission. The manual lists its keys, and `tepui schema` prints a
/// JSON Schema for definitions.
#[derive(JsonSchema)]
pub(crate) struct Definition(Object);

/// An app's key `tepui` in Marathon's API, as the scheduler has sent it.
#[derive(JsonSchema)]
pub(crate) struct SchedulerReport(Object);

/// The message `TaskInfo` of Mesos' API.
#[derive(JsonSchema)]
pub(crate) struct TaskInfo(Object);

/// A document in the format OpenAPI 3.1.
#[derive(JsonSchema)]
pub(super) struct OpenApi(Object);

/// Labels or attributes, by their names.
#[derive(JsonSchema)]
struct Labels(BTreeMap<String, String>);

/// A change of apps, jobs or the queue. The field `do` names it.
#[derive(JsonSchema)]
#[schemars(rename = "ChangeRequest")]
struct ChangeBody {
    #[serde(flatten)]
    change: Change,
    #[serde(flatten)]
    options: ChangeOptions,
}

/// A change of the cluster. The field `do` names it.
#[derive(JsonSchema)]
#[schemars(rename = "ActRequest")]
struct ActBody {
    #[serde(flatten)]
    act: Act,
    /// Whether to respond with the preview, and change nothing.
    dry_run: Option<bool>,
    /// The preview's `expect`, or empty.
    expect: Option<String>,
    /// What the user has typed. An API client need not send it.
    typed: Option<String>,
}

/// The form of the web UI's editor. It can also have each of the editor's `fields`, as `NAME` with
/// the new value and `was-NAME` with the previous one.
#[derive(JsonSchema)]
pub(super) struct EditorForm {
    /// The definition, in JSON or YAML.
    definition: String,
    #[serde(flatten)]
    fields: BTreeMap<String, String>,
}

/// The write latency and the used space of a master's disk.
#[derive(JsonSchema)]
pub(super) struct Disk {
    /// The 99th percentile of the write latency, in milliseconds.
    sync_p99_ms: Option<f64>,
    /// The fraction of the disk's space that is in use, from 0 to 1.
    used: Option<f64>,
}

/// A token, without its secret. Times are in seconds since the Unix epoch.
#[derive(JsonSchema)]
pub(crate) struct Token {
    id: String,
    purpose: Purpose,
    principal: Option<String>,
    created: u64,
    /// `None` if the token never expires.
    expires: Option<u64>,
    /// How many uses are left. `None` if they are unlimited.
    uses: Option<u32>,
    /// The id of the token with which this one was created.
    parent: Option<String>,
    note: String,
}

/// What a token is for: joining as an agent or a master, authenticating, or logging in.
#[derive(JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Purpose {
    Agent,
    Master,
    Principal,
    Login,
}

/// A user or a program that can authenticate.
#[derive(JsonSchema)]
pub(crate) struct Principal {
    name: String,
    rights: Rights,
    has_password: bool,
}

/// What a principal may do. The lists contain patterns: see `reference/permissions.md`.
#[derive(JsonSchema)]
struct Rights {
    /// The permission levels, such as `view` or `deploy`. They apply to the objects in the other
    /// lists.
    may: Vec<String>,
    roles: Vec<String>,
    apps: Vec<String>,
    jobs: Vec<String>,
    /// The users that tasks may run as.
    users: Vec<String>,
    secrets: Vec<String>,
    /// The replicated schedulers whose instances the principal may run.
    schedulers: Vec<String>,
    /// Host directories that tasks may use: `PATH` or `PATH:ro`.
    host_paths: Vec<String>,
    /// Whether tasks may use settings that are equivalent to root access on their host.
    privileged: bool,
    /// If set, these ACLs replace `may` for the actions that Mesos defines.
    acls: Option<Acls>,
}

/// The entries of a Mesos ACL file that apply to one principal.
#[derive(JsonSchema)]
struct Acls {
    /// The first rule that matches an action decides whether it is allowed.
    rules: Vec<AclRule>,
    /// Whether an action is allowed if no rule matches.
    permissive: bool,
}

#[derive(JsonSchema)]
struct AclRule {
    action: String,
    /// The objects that the rule matches. `None` matches all.
    objects: Option<Vec<String>>,
    allows: bool,
}
