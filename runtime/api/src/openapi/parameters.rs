//! The types and meanings of the parameters. Handlers read them as text, so no type declares them.

use serde_json::{Value, json};

pub(super) fn in_path(name: &str) -> Value {
    let description = match name {
        "framework_id" => "The framework's id.",
        "task_id" => "The task's id.",
        "agent_id" => "The agent's id.",
        "role" => "The role's name.",
        "app" => "The id of the app or pod, such as `shop/web`. The leading slash is optional.",
        "job" => "The job's name.",
        "named" => "Whether `app` is the full name of a named volume.",
        "start_empty" => "The entries of the preview's `needs_order` that may start empty.",
        "submission" => "The submission's id.",
        "operation" => "The operation's id.",
        _ => panic!("describe the path parameter {name} here"),
    };
    json!({
        "name": name,
        "in": "path",
        "required": true,
        "description": description,
        "schema": { "type": "string", "minLength": 1 },
    })
}

pub(super) fn in_query(path: &str, name: &str) -> Value {
    let description = match path {
        "change" => of_change(name),
        "act" => of_act(name),
        _ => of_view(path, name),
    };
    let mut parameter = json!({
        "name": name,
        "in": "query",
        "description": description,
        "schema": schema(path, name),
    });
    if matches!(
        (path, name),
        ("log", "app") | ("map/agent", "index") | ("next-change", _) | (_, "do")
    ) {
        parameter["required"] = true.into();
    }
    parameter
}

fn schema(path: &str, name: &str) -> Value {
    let is_amount =
        name == "weight" || name.starts_with("guarantee-") || name.starts_with("limit-");
    match (path, name) {
        _ if is_amount => json!({ "type": "number", "minimum": 0 }),
        (_, "limit" | "offset" | "length" | "count" | "index" | "instances")
        | ("tasks/*/*/download", "from")
        | ("releases", "number" | "since")
        | ("change", "to")
        | ("next-change", _) => json!({ "type": "integer", "format": "int64", "minimum": 0 }),
        (_, "definitions" | "balancers" | "changes" | "notices" | "brief" | "wipe" | "early") => {
            json!({ "type": "boolean" })
        }
        ("apps", "volumes") | (_, "keep_deactivated" | "named") => json!({ "type": "boolean" }),
        // Any value sets these, even `false`.
        (_, "refused" | "mark_gone") => json!({ "type": "string", "enum": ["true"] }),
        (_, "also") => {
            json!({ "type": "string", "enum": [crate::problems::notes::OFFERS_HOARDED] })
        }
        (_, "range") => json!({ "type": "string", "enum": ["hour", "day"] }),
        (_, "span") => json!({ "type": "string", "enum": ["hour", "day", "week"] }),
        ("act", "agent" | "task" | "offer" | "machine") | (_, "start_empty") => {
            json!({ "type": "array", "items": { "type": "string" } })
        }
        _ => json!({ "type": "string" }),
    }
}

fn of_view(path: &str, name: &str) -> &'static str {
    match (path, name) {
        ("faults", "also") => "Also lists the frameworks that hold offers without using them.",
        ("events", "after") => "The `at` of a previous response, or the id of the last event.",
        ("search", "q") => "A word or a filter.",
        ("why", "framework") => "The id or name of the framework that waits.",
        ("why", "role") => "The role that waits.",
        ("why", "app") => "The name of the app, or the id of the task, that waits.",
        (_, "shape") => "The resources of one task, such as `cpus=1,mem=2g`.",
        (_, "count") => "How many tasks of the shape are wanted. The default is 10.",
        (_, "path") => "A path relative to the sandbox.",
        ("tasks/*/*/log", "offset") => "The first byte. Without it, the file's end is returned.",
        (_, "length") => "The number of bytes. The default and maximum is 65536.",
        ("tasks/*/*/download", "from") => "The first byte. With it, the status is 206.",
        ("sandboxes", "name") => "The name of the app or job, or the id of the task.",
        ("backups", "name") => "Lists only the backups of this app or named volume.",
        ("images", "group") => "Lists only the images of this group or app, such as `/shop`.",
        ("releases", "project") => "A project, such as `/shop`, or a group around projects.",
        ("releases", "number") => "Lists only the release with this number.",
        ("releases", "since") => "The number of the release from which the differences count.",
        ("map", "group") | (_, "by") => "Groups by `zone`, `region` or an attribute's name.",
        ("map/agent", "group") => "The group's name.",
        (_, "index") => "The agent's position in the group's `cells`, from 0.",
        ("apps" | "jobs" | "queue", "q") => "Lists only items whose name contains this text.",
        ("log", "q") => "Returns only lines that contain this text.",
        ("secrets" | "principals" | "tokens" | "audit", "q") => {
            "Words that each item must contain."
        }
        (_, "q") => "A filter, such as `state:live cpus>1`. See `reference/web-ui.md`.",
        (_, "sort") => "The field to sort by. A leading `-` reverses the order.",
        (_, "limit") => "The maximum number of items. The master lowers a number that is too high.",
        ("next-change", "after") => {
            "A version of the registry. Responses about apps and jobs have it in the header \
             `X-Tepui-Registry-Version`."
        }
        (_, "millis") => "How long to wait, in milliseconds. The master waits at most 5000.",
        ("history", "after") => "The id of an event. If it is unknown, the newest are returned.",
        (_, "after" | "offset") => "The `next` of the previous response, to continue from there.",
        ("operations" | "operations/*" | "operations/*/cancel", "framework") => {
            "The name or id of an app scheduler. Only its operations are searched."
        }
        (_, "keep_deactivated") => "Leaves the agents of a drain or a removal deactivated.",
        (_, "framework") => FRAMEWORK,
        (_, "status") => "Lists only items with this status.",
        (_, "label") => "Lists only apps that match this label selector, as in `team==shop`.",
        (_, "definitions") => "Lists the definitions instead.",
        (_, "volumes") => "Also lists the named volumes whose names contain `q`.",
        (_, "balancers") => "Also counts the load balancers.",
        (_, "changes") => "Adds what each version has changed, the URLs and the volumes.",
        (_, "notices") => "Returns only the app's notices.",
        (_, "range") => "The period, which ends now. The default is `hour`.",
        ("log", "app") => "The id of the app or pod.",
        ("log", "task") => "Reads only the output of the task with this id.",
        ("group", "id") => "The group's id, such as `/shop`.",
        ("deployments", "id") => "Lists only the deployment with this id.",
        (_, "span") => "The length of the period. The default is `day`.",
        ("calendar", "from") => "The start of the period in UTC, such as `2026-12-17T12:00Z`.",
        ("graph", "job") => "Returns only the jobs that are connected to this one.",
        (_, "submitter") => "Lists only this user's submissions.",
        (_, "brief") => "Omits details, for a client that polls.",
        (_, "principal") => "Lists only this principal's requests.",
        (_, "since") => "A time in UTC, or a duration such as `2h`.",
        ("audit", "agent") => "Reads the audit log of this agent.",
        (_, "refused") => "Lists only requests that were refused.",
        ("define/app", "app") => "The app's id. Omit it for a new app.",
        ("define/app", "version") => "The version to edit. The default is the current one.",
        ("define/job", "job") => "The job's name. Omit it for a new job.",
        _ => panic!("describe the parameter {name} of {path} here"),
    }
}

const FRAMEWORK: &str = "The name or id of the scheduler. Omit it for the default scheduler.";

fn of_change(name: &str) -> &'static str {
    match name {
        "do" => "The change, such as `scale`. The body of `POST` lists all, with their fields.",
        "framework" => FRAMEWORK,
        "app" => "The id of the app or pod.",
        "job" => "The job's name.",
        "version" => "For `revert`: the version to deploy.",
        "deployment" => "For `rollback` and `cancel`: the deployment's id.",
        "volumes" => "The ids of volumes, separated by commas.",
        "group" => "The group's id.",
        "submission" => "The submission's id.",
        "project" => "For `rollback-project`: the project.",
        "to" => "For `rollback-project`: the number of the release.",
        "wipe" => "For `destroy`: whether to delete the app's volumes now.",
        "early" => "For `promote`: whether to promote canaries that are not ready.",
        "instances" => "For `scale`: the number of instances.",
        "definition" => "A definition in JSON.",
        _ => panic!("describe the parameter {name} of change here"),
    }
}

fn of_act(name: &str) -> &'static str {
    match name {
        "do" => "The change, such as `drain`.",
        "agent" => "The ids of agents.",
        "task" => "Tasks, each as `FRAMEWORK_ID/TASK_ID`.",
        "offer" => "The ids of offers.",
        "machine" => "Machines, each as `HOSTNAME` or `HOSTNAME,IP`.",
        "framework" => "The framework's id.",
        "role" => "The role's name.",
        "grace" => "For `drain`: how long tasks may take to stop, such as `90s`.",
        "mark_gone" => "For `drain`: marks the agents gone afterwards.",
        "start_first" => "For `start-drain`: replaces the instances of all apps first.",
        "app" => "For `rebalance`: only frees capacity for the waiting instances of this app.",
        "host" => "For `remove-host` and `replace-host`: the host's id.",
        "force" => "Removes a host even if it has volumes, or its tasks cannot move.",
        "weight" => "For `weight`: the role's weight.",
        "from" => "For `cancel`: the start of the maintenance window.",
        "for" => "The length of a maintenance window, such as `2h`.",
        _ if name.starts_with("guarantee-") => "For `quota`. Memory and disk are in MiB.",
        _ if name.starts_with("limit-") => "For `quota`. Omit it for no limit.",
        _ => panic!("describe the parameter {name} of act here"),
    }
}
