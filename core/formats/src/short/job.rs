//! The short forms of jobs. They are the keys of apps, translated to those of Chronos.

use super::{Expanded, is_blank, scalar_text};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use serde_json::{Value, json};

/// The keys that an app has in `container.docker`, and a job in `container`.
const DOCKER_KEYS: [&str; 6] = [
    "image",
    "forcePullImage",
    "pullConfig",
    "privileged",
    "parameters",
    "network",
];

impl Expanded {
    pub(super) fn job(&mut self) {
        self.resources("");
        self.resources("/resourceLimits");
        self.job_variables();
        if let Some(user) = self.take_text("user", "backup") {
            self.put("user", "/runAsUser", user.into());
        }
        if !self.has_usable_container() {
            return;
        }
        self.lift_docker();
        if self.image("/container") {
            self.add_origin("/container", "/image");
        }
        let has_image = !is_blank(&self.definition["container"]["image"]);
        self.volumes(has_image);
        self.job_command(has_image);
    }

    fn lift_docker(&mut self) {
        let container = self.definition.get_mut("container");
        let docker = container.and_then(|own| own.as_object_mut()?.remove("docker"));
        let Some(docker) = docker.filter(|docker| docker["image"].is_string()) else {
            return;
        };
        if !is_blank(&self.definition["container"]["image"]) {
            return self.ignore("container/docker", "container.image is given too");
        }
        for key in DOCKER_KEYS {
            if !is_blank(&docker[key]) {
                let short = format!("container/docker/{key}");
                self.put(&short, &format!("/container/{key}"), docker[key].clone());
            }
        }
    }

    fn job_command(&mut self, has_image: bool) {
        let has_command = !is_blank(&self.definition["command"]);
        if !has_command && !is_blank(&self.definition["cmd"]) {
            self.command_line();
        }
        match self.take("cmd") {
            None => {}
            Some(line @ Value::String(_)) => {
                self.put("cmd", "/command", line);
            }
            Some(_) if has_command => self.ignore("cmd", "command is given too"),
            Some(_) => self.ignore("cmd", "write a command line, or a list such as [sleep, 60]"),
        }
        let Some(args) = self.take("args") else {
            return;
        };
        if !is_blank(&self.definition["command"]) || !args.is_array() {
            return self.ignore(
                "args",
                "it must be a list, and cannot be combined with a command",
            );
        }
        let program = args[0].clone();
        // As in an app, the words go to the image's entry point. Without an image, the first word
        // is the program.
        if self.put("args", "/arguments", args) && !has_image {
            self.put("args", "/command", program);
            self.definition["shell"] = json!(false);
        }
    }

    /// Appends `env` to `environmentVariables`.
    fn job_variables(&mut self) {
        let own = &self.definition["environmentVariables"];
        if !own.is_array() && !is_blank(own) {
            return;
        }
        let mut all: Vec<Value> = own.as_array().cloned().unwrap_or_default();
        let long_count = all.len();
        self.env();
        let variables = match self.take("env") {
            None => return,
            Some(Value::Object(variables)) => variables,
            Some(_) => return self.ignore("env", "write it as in `env: {LOG_LEVEL: info}`"),
        };
        let long_names: BTreeSet<_> = all
            .iter()
            .filter_map(|one| scalar_text(&one["name"]))
            .collect();
        for (name, value) in variables {
            if long_names.contains(&name) {
                self.ignore(&format!("env/{name}"), "environmentVariables has it too");
            } else if let Some(secret) = value["secret"].as_str() {
                all.push(json!({ "name": name, "secret": secret }));
            } else if let Some(text) = scalar_text(&value) {
                all.push(json!({ "name": name, "value": text }));
            } else {
                let why = "must be a string in quotes, or {secret: NAME}";
                self.refuse(&format!("/env/{name}"), why);
            }
        }
        self.definition["environmentVariables"] = Value::Array(all);
        if long_count == 0 {
            self.add_origin("/environmentVariables", "/env");
        }
    }
}
