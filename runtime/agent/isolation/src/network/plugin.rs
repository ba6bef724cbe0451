//! Calls a CNI plugin: a program that reads its request from the environment and standard input.

use super::program::{Children, run};
use serde_json::{Map, Value};
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The directories that are added to the agent's `PATH` for plugins, so that they find `iptables`.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The maximum number of characters of a plugin's output that an error message quotes.
const QUOTE_CHARS_MAX: usize = 500;

/// The settings for running CNI plugins, such as where to find them and how long they may take.
#[derive(Clone, Copy, Debug)]
pub struct Plugins<'a> {
    /// The directories with the plugins, in the order of the search.
    pub directories: &'a [PathBuf],
    /// How long a plugin may take.
    pub timeout: Duration,
    pub children: &'a dyn Children,
}

/// The operation that a network plugin is asked to perform on a container's interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Add,
    Delete,
    Check,
}

/// The interface of a container that a plugin works on.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub container: &'a str,
    /// The container's network namespace. `None` if it does not exist any more.
    pub namespace: Option<&'a Path>,
    pub interface: &'a str,
}

impl Plugins<'_> {
    /// Runs the plugin that `config` specifies, and returns its JSON result, or null if it prints
    /// none.
    ///
    /// # Errors
    /// If the plugin is missing, fails or times out.
    pub(crate) fn call(
        &self,
        action: Action,
        target: &Target,
        config: &Map<String, Value>,
    ) -> Result<Value, String> {
        let text = |name: &str| config.get(name).and_then(Value::as_str).unwrap_or_default();
        let kind = text("type");
        let task = match action {
            Action::Add => "attach",
            Action::Delete => "detach",
            Action::Check => "check",
        };
        let failed = |reason: &str| {
            let container = target.container;
            let network = text("name");
            format!(
                "the plugin '{kind}' cannot {task} container {container}, network '{network}': \
                 {reason}"
            )
        };
        let program = self.find(kind).map_err(|error| failed(&error))?;
        let command = self.command(&program, action, target);
        let input = Value::Object(config.clone()).to_string();
        let output =
            run(self.children, command, &input, self.timeout).map_err(|error| failed(&error))?;
        let answer: Option<Value> = serde_json::from_str(&output.stdout).ok();
        if let Some(reason) = answer.as_ref().and_then(refusal) {
            return Err(failed(&reason));
        }
        let said: String = output.stderr.trim().chars().take(QUOTE_CHARS_MAX).collect();
        if output.status != 0 {
            return Err(failed(&format!("exit status {}: {said}", output.status)));
        }
        match (action, answer) {
            (Action::Add, None) => Err(failed(&format!("its answer is not JSON: {said}"))),
            (_, answer) => Ok(answer.unwrap_or_default()),
        }
    }

    /// The CNI versions that a plugin supports. `None` if the query fails.
    pub fn versions(&self, kind: &str) -> Option<Vec<String>> {
        let mut command = Command::new(self.find(kind).ok()?);
        command
            .env_clear()
            .env("PATH", search_path())
            .env("CNI_COMMAND", "VERSION");
        let output = run(
            self.children,
            command,
            r#"{"cniVersion":"1.0.0"}"#,
            self.timeout,
        );
        let answer: Value = serde_json::from_str(&output.ok()?.stdout).ok()?;
        serde_json::from_value(answer.get("supportedVersions")?.clone()).ok()
    }

    /// Finds the executable file of the network plugin `kind`.
    ///
    /// # Errors
    /// When it is not installed.
    pub(crate) fn find(&self, kind: &str) -> Result<PathBuf, String> {
        let candidates = self
            .directories
            .iter()
            .map(|directory| directory.join(kind));
        let found = candidates.into_iter().find(|path| path.is_file());
        found.ok_or_else(|| {
            let directories: Vec<_> = self.directories.iter().map(|path| path.display()).collect();
            format!(
                "the plugin '{kind}' is not in {directories:?}: install the CNI plugins \
                 (containernetworking-plugins), or set --network_cni_plugins_dir"
            )
        })
    }

    fn command(&self, program: &Path, action: Action, target: &Target) -> Command {
        let action = match action {
            Action::Add => "ADD",
            Action::Delete => "DEL",
            Action::Check => "CHECK",
        };
        let directories = env::join_paths(self.directories).unwrap_or_default();
        let namespace = target.namespace.unwrap_or(Path::new(""));
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("PATH", search_path())
            .env("CNI_COMMAND", action)
            .env("CNI_CONTAINERID", target.container)
            .env("CNI_NETNS", namespace)
            .env("CNI_IFNAME", target.interface)
            .env("CNI_PATH", directories)
            .current_dir("/");
        command
    }
}

/// The value of `PATH` for network plugins and firewall commands: the `PATH` of this process,
/// followed by the default directories.
#[must_use]
pub fn search_path() -> String {
    match env::var("PATH") {
        Ok(own) if !own.is_empty() => format!("{own}:{PATH}"),
        _ => String::from(PATH),
    }
}

/// Extracts the message from a plugin's error result.
fn refusal(answer: &Value) -> Option<String> {
    let code = answer.get("code")?.as_u64()?;
    let cause = match code {
        1 => "it does not support this 'cniVersion'. ",
        2 => "it does not support a field of the configuration. ",
        3 => "it has no record of the container. ",
        7 => "the network's configuration is invalid. ",
        11 => "try again later. ",
        _ => "",
    };
    let text = |name| answer.get(name).and_then(Value::as_str).unwrap_or_default();
    let message = text("msg");
    let details = text("details");
    let separator = if details.is_empty() { "" } else { ": " };
    let reason = format!("{cause}{message}{separator}{details}");
    Some(reason.trim().chars().take(QUOTE_CHARS_MAX).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn errors_are_explained() {
        let refused = |answer: Value| refusal(&answer);
        assert_eq!(refused(json!({"cniVersion": "1.0.0", "ips": []})), None);
        let answer = json!({"code": 1, "msg": "incompatible CNI versions"});
        let reason = refused(answer).unwrap();
        assert_eq!(
            reason,
            "it does not support this 'cniVersion'. incompatible CNI versions"
        );
        let answer = json!({"code": 100, "msg": "no free address", "details": "10.0.0.0/30"});
        assert_eq!(refused(answer).unwrap(), "no free address: 10.0.0.0/30");
    }
}
