//! Tasks and executors in a secure cluster that run any shell command that a test sends them.

use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use tepui_testkit::support::framework::{Framework, little, task};
use tepui_testkit::support::secure::SecureCluster;
use tepui_testkit::support::until;

const OBEYS: &str = "while true; do if [ -e order ]; then sh order > part 2>&1; rm order; \
                     mv part answer; fi; sleep 0.02; done";

/// The argument of [`Puppet::post`] with which an executor sends its token.
pub const TOKEN: &str = "-H \"Authorization: Bearer $MESOS_EXECUTOR_AUTHENTICATION_TOKEN\"";

/// A framework in this role, whose tasks run as `nobody`.
pub fn framework(cluster: &SecureCluster, role: &str) -> Framework {
    let capabilities = ["MULTI_ROLE", "RESERVATION_REFINEMENT"].map(|name| json!({ "type": name }));
    let info = json!({
        "user": "nobody", "name": role, "roles": [role], "capabilities": capabilities,
        "checkpoint": true, "failover_timeout": 600.0,
    });
    Framework::subscribe_as(&cluster.operator(), cluster.master(), &info)
}

/// A command task that runs the lines that the test sends.
pub fn command_task(name: &str) -> Value {
    task(name, OBEYS, &little())
}

/// A task with an executor of the same name that runs the lines that the test sends. It does not
/// subscribe automatically.
pub fn executor_task(name: &str) -> Value {
    let id = json!({ "value": name });
    let executor =
        json!({ "executor_id": id, "command": { "value": OBEYS }, "resources": little() });
    json!({ "task_id": id, "name": name, "resources": little(), "executor": executor })
}

#[derive(Debug)]
pub struct Puppet {
    pub name: String,
    pub framework_id: String,
    pub container_id: String,
    pub sandbox: PathBuf,
}

impl Puppet {
    /// Launches a task, and waits until it accepts commands.
    pub fn launch(cluster: &SecureCluster, framework: &mut Framework, task: Value) -> Puppet {
        let name = task["name"].as_str().unwrap().to_owned();
        framework.launch(&[task]);
        let state = || cluster.operator().get(cluster.agent(), "/state").json();
        Puppet::find(&name, state)
    }

    /// Waits until the agent's `/state` has an executor whose id starts with `name`.
    pub fn find(name: &str, state: impl Fn() -> Value) -> Puppet {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        until("the task has a sandbox", || {
            let state = state();
            state["frameworks"]
                .as_array()?
                .iter()
                .find_map(|framework| {
                    let mut executors = framework["executors"].as_array()?.iter();
                    let own = executors.find(|one| text(&one["id"]).starts_with(name))?;
                    let sandbox = PathBuf::from(text(&own["directory"]));
                    sandbox.join("stdout").exists().then(|| Puppet {
                        name: text(&own["id"]),
                        framework_id: text(&framework["id"]),
                        container_id: text(&own["container"]),
                        sandbox,
                    })
                })
        })
    }

    /// Runs a shell command in the task, and returns its stdout and stderr.
    pub fn run(&self, line: &str) -> String {
        let at = |name: &str| self.sandbox.join(name);
        fs::write(at("new"), line).unwrap();
        fs::set_permissions(at("new"), PermissionsExt::from_mode(0o644)).unwrap();
        fs::rename(at("new"), at("order")).unwrap();
        let answer = until(line, || fs::read_to_string(at("answer")).ok());
        fs::remove_file(at("answer")).unwrap();
        answer.trim().to_owned()
    }

    /// Runs curl in the task, and returns the HTTP status.
    pub fn status(&self, arguments: &str) -> u16 {
        let line = format!("curl -sk -m 30 -o body -w '%{{http_code}}' {arguments}");
        self.run(&line).parse().unwrap()
    }

    /// Posts a call from the task to its own agent, without TLS. `more` holds extra arguments for
    /// curl.
    pub fn post(&self, path: &str, call: &Value, more: &str) -> u16 {
        self.status(&posting(path, call, more))
    }

    /// Builds the JSON for an executor API call of type `kind` from this executor, with `part` as
    /// its arguments.
    pub fn call(&self, kind: &str, part: Value) -> Value {
        let mut call = json!({
            "type": kind,
            "framework_id": { "value": self.framework_id },
            "executor_id": { "value": self.name },
        });
        call[kind.to_lowercase()] = part;
        call
    }

    /// Builds a `MESSAGE` call from this executor, with a fixed payload.
    pub fn message(&self) -> Value {
        self.call("MESSAGE", json!({ "data": "aGk=" }))
    }

    /// Subscribes in the background, retrying until the agent accepts. Events are written to the
    /// file `events`, and the file `ended` is created when the stream closes.
    pub fn subscribe(&self, more: &str) {
        let call = posting("/api/v1/executor", &self.call("SUBSCRIBE", json!({})), more);
        self.run(&format!(
            "rm -f events ended; (until grep -q SUBSCRIBED events; do curl -sN {call} > events; \
             sleep 0.05; done; touch ended) > /dev/null 2>&1 &"
        ));
        self.until_event("SUBSCRIBED");
    }

    /// Waits until the executor has received an event with this text.
    pub fn until_event(&self, text: &str) {
        let events = || fs::read_to_string(self.sandbox.join("events")).unwrap_or_default();
        until(text, || events().contains(text).then_some(()));
    }

    /// The id of a container that is nested in this one.
    pub fn nested(&self, name: &str) -> Value {
        json!({ "value": name, "parent": { "value": self.container_id } })
    }
}

fn posting(path: &str, call: &Value, more: &str) -> String {
    format!("-H 'Content-Type: application/json' -d '{call}' {more} $MESOS_AGENT_ENDPOINT{path}")
}

/// Builds the JSON for a call of type `kind` to the agent's operator API, with `part` as its
/// arguments.
pub fn operator_call(kind: &str, part: Value) -> Value {
    let mut call = json!({ "type": kind });
    call[kind.to_lowercase()] = part;
    call
}

/// Checks that an executor without a token can act as itself, but not as the other executor.
pub fn speaks_only_for_itself(own: &Puppet, other: &Puppet) {
    own.subscribe("");
    assert_eq!(own.post("/api/v1/executor", &own.message(), ""), 202);
    let stolen = other.call("SUBSCRIBE", json!({}));
    assert_eq!(own.post("/api/v1/executor", &stolen, ""), 403);
}
