//! The short forms of apps, pods and groups.

use super::{Expanded, Kind, expand, is_blank};
use crate::marathon::PROBLEMS_MAX;
use crate::marathon::read::IMAGE_CHECK;
use alloc::format;
use serde_json::{Value, json};
use tepui_apps::{App, Problem};
use tepui_workload::Network;

/// The short keys that become parts of `container`, each with the part that it replaces in a
/// partial update.
const CONTAINER_KEYS: [(&str, &str); 5] = [
    ("image", "/docker/image"),
    ("forcePullImage", "/docker/forcePullImage"),
    ("pullSecret", "/docker/pullConfig"),
    ("port", "/portMappings"),
    ("volumes", "/volumes"),
];

/// Expands the keys that a request sets in `app`. In a partial update, `app` is the current
/// definition, and a short key changes only its own part of that.
pub(crate) fn expand_onto(keys: &Value, app: &App) -> Expanded {
    let mut expanded = Expanded::new(Kind::App, keys);
    if keys.is_object() {
        expanded.app(Some(app));
    }
    expanded
}

impl Expanded {
    pub(super) fn app(&mut self, current: Option<&App>) {
        let inherited = current.and_then(|current| self.inherit(current));
        self.resources("");
        self.resources("/resourceLimits");
        self.volume_sizes("/container/volumes");
        self.command_line();
        self.env();
        self.drop_bare_policies();
        let docker = &self.definition["container"]["docker"];
        if !self.has_usable_container() || !(docker.is_object() || docker.is_null()) {
            return;
        }
        let is_short = self.image("/container/docker");
        let has_image = !is_blank(&self.definition["container"]["docker"]["image"]);
        self.port(is_short, current);
        if is_short && is_blank(&self.definition["conventions"]) {
            self.put("image", "/conventions", crate::options::INHERIT.into());
        }
        self.health(current);
        self.volumes(has_image);
        // A key that was ignored must not have removed the part that it would replace.
        for (key, part) in CONTAINER_KEYS {
            let is_ignored = self.ignored.iter().any(|one| one.path[1..] == *key);
            if is_ignored && let Some(own) = inherited.as_ref().and_then(|all| all.pointer(part)) {
                *self.slot(&format!("/container{part}")) = own.clone();
            }
        }
    }

    /// Copies what the short keys of a partial update must not remove from `current`: a request
    /// replaces `container` and `secrets` as a whole. Returns the current container if it was
    /// copied.
    fn inherit(&mut self, current: &App) -> Option<Value> {
        for (alias, source) in &current.secrets.sources {
            let secret = json!({ "source": source });
            self.inherited_secrets.insert(alias.clone(), secret);
        }
        let is_given = |key: &str| !is_blank(&self.definition[key]);
        if current.container.is_none()
            || !self.definition["container"].is_null()
            || !CONTAINER_KEYS.iter().any(|(key, _)| is_given(key))
        {
            return None;
        }
        let mut whole = crate::write_app(current)["container"].take();
        if let Some(docker) = whole.get_mut("docker").and_then(Value::as_object_mut) {
            // These repeat `portMappings` and `networks` in an older spelling.
            docker.remove("portMappings");
            docker.remove("network");
        }
        let mut rest = whole.clone();
        for (key, part) in CONTAINER_KEYS {
            if is_given(key)
                && let Some(replaced) = rest.pointer_mut(part)
            {
                *replaced = Value::Null;
            }
        }
        self.definition["container"] = rest;
        Some(whole)
    }

    /// Whether the app is on the host's network. `None` if it is there only by default.
    fn is_on_host(&self, current: Option<&App>) -> Option<bool> {
        let networks = &self.definition["networks"];
        let older = &self.definition["container"]["docker"]["network"];
        let is_host = |mode: &Value| {
            mode.as_str()
                .is_some_and(|m| m.eq_ignore_ascii_case("host"))
        };
        if !is_blank(networks) || !is_blank(older) {
            return Some(is_host(&networks[0]["mode"]) || is_host(older));
        }
        let has_own_network = self.definition["ipAddress"].is_object()
            || current.is_some_and(|app| app.network != Network::Host);
        has_own_network.then_some(false)
    }

    fn is_on_bridge(&self, current: Option<&App>) -> bool {
        let newer = self.definition["networks"][0]["mode"].as_str();
        let older = self.definition["container"]["docker"]["network"].as_str();
        match newer.or(older) {
            Some(mode) => ["container/bridge", "bridge"].contains(&&*mode.to_ascii_lowercase()),
            None if !is_blank(&self.definition["networks"]) => false,
            None => current.is_some_and(|app| app.network == Network::Bridge),
        }
    }

    /// Whether the built-in runtime runs the container, as opposed to Docker Engine.
    fn has_own_runtime(&self) -> bool {
        let container = &self.definition["container"];
        match container["type"].as_str() {
            Some(kind) => kind.eq_ignore_ascii_case("MESOS"),
            None => is_blank(&container["docker"]["image"]),
        }
    }

    /// Expands `port`. With `has_short_image` and no other network, the container joins the bridge.
    fn port(&mut self, has_short_image: bool, current: Option<&App>) {
        let Some(given) = self.take("port") else {
            return;
        };
        let quoted = given.as_str().and_then(|text| text.trim().parse().ok());
        let number = given.as_f64().or(quoted);
        let is_port = |number: &f64| (1.0..=65_535.0).contains(number) && number % 1.0 == 0.0;
        let Some(number) = number.filter(is_port) else {
            return self.ignore(
                "port",
                "write the port on which the program listens, such as 80",
            );
        };
        let docker = &self.definition["container"]["docker"];
        if !is_blank(&docker["portMappings"]) {
            return self.ignore("port", "container.docker.portMappings is given too");
        }
        let chosen = self.is_on_host(current);
        let has_host_ports = ["ports", "portDefinitions"]
            .iter()
            .any(|key| !is_blank(&self.definition[key]));
        let is_on_host = chosen.unwrap_or(!has_short_image || has_host_ports);
        if is_on_host {
            let why = "the app is on the host's network, where it must listen on $PORT0. For a \
                       fixed port, add `networks: [{mode: container/bridge}]`";
            return self.ignore("port", why);
        }
        let mut mappings = json!([{ "containerPort": number as u16 }]);
        // The host's port is arbitrary, so only load balancers and health checks have a use for it.
        if (chosen.is_none() || self.is_on_bridge(current)) && self.has_own_runtime() {
            mappings[0]["internal"] = json!(true);
        }
        // A readiness check finds its port by name, and Marathon's default is this one.
        let mut checks = self.definition["readinessChecks"]
            .as_array()
            .into_iter()
            .flatten();
        if checks.any(|check| check["portName"].is_null()) {
            mappings[0]["name"] = json!("http-api");
        }
        if self.put("port", "/container/portMappings", mappings) && chosen.is_none() {
            self.put("port", "/networks", json!([{ "mode": "container/bridge" }]));
        }
    }

    fn health(&mut self, current: Option<&App>) {
        const FORMS: &str = "write a path such as /health, the word tcp or image, \
                             {cmd: pg_isready}, or {args: [redis-cli, ping]}";
        let Some(given) = self.take("health") else {
            return;
        };
        let is_command = given.as_object().is_some_and(|keys| keys.len() == 1);
        // Only the agent reaches every container that has its own network. It connects to
        // 127.0.0.1, though, and a program on the host's network may listen only on $HOST.
        let [http, tcp] = match self.is_on_host(current) {
            Some(false) => ["MESOS_HTTP", "MESOS_TCP"],
            Some(true) | None => ["HTTP", "TCP"],
        };
        let mut check = match (given.as_str(), given["cmd"].as_str()) {
            (Some(path), _) if path.starts_with('/') => {
                json!({ "protocol": http, "path": path })
            }
            (Some(word), _) if word.eq_ignore_ascii_case("tcp") => {
                json!({ "protocol": tcp })
            }
            (_, Some(line)) if is_command => {
                json!({ "protocol": "COMMAND", "command": { "value": line } })
            }
            (Some(word), _) if word.eq_ignore_ascii_case("image") => {
                json!({ "protocol": "COMMAND", "command": { "value": IMAGE_CHECK } })
            }
            _ if is_command && given["args"].is_array() => {
                json!({ "protocol": "COMMAND", "command": { "argv": given["args"] } })
            }
            _ => return self.ignore("health", FORMS),
        };
        // With Marathon's defaults, a new instance would wait 15 seconds for its first check, and a
        // minute for the second.
        check["delaySeconds"] = json!(0);
        check["intervalSeconds"] = json!(3);
        // An image that sets no timeout for its check expects Docker's default of 30 seconds.
        let is_of_image = check["command"]["value"] == IMAGE_CHECK && !given["cmd"].is_string();
        check["timeoutSeconds"] = json!(if is_of_image { 30 } else { 5 });
        check["maxConsecutiveFailures"] = json!(10);
        self.put("health", "/healthChecks", json!([check]));
    }

    pub(super) fn pod(&mut self) {
        self.drop_bare_policies();
        self.resources("/executorResources");
        self.volume_sizes("/volumes");
        for index in 0..self.count("/containers") {
            self.resources(&format!("/containers({index})/resources"));
            self.resources(&format!("/containers({index})/resourceLimits"));
        }
    }

    /// Expands the members of a group. The recursion is bounded, because serde_json limits the
    /// depth of documents.
    pub(super) fn group(&mut self) {
        for (key, kind) in [
            ("apps", Kind::App),
            ("pods", Kind::Pod),
            ("groups", Kind::Group),
        ] {
            for index in 0..self.count(&format!("/{key}")) {
                let member = expand(kind, &self.definition[key][index]);
                self.definition[key][index] = member.definition;
                let place = format!("/{key}({index})");
                let lists = [
                    (&mut self.ignored, member.ignored),
                    (&mut self.unlikely, member.unlikely),
                    (&mut self.invalid, member.invalid),
                    (&mut self.bad_amounts, member.bad_amounts),
                ];
                for (own, more) in lists {
                    let under =
                        |one: Problem| Problem::new(format!("{place}{}", one.path), one.message);
                    own.extend(more.into_iter().map(under));
                    own.truncate(PROBLEMS_MAX);
                }
                for (long, short) in member.origins {
                    self.add_origin(&format!("{place}{long}"), &format!("{place}{short}"));
                }
            }
        }
    }
}
