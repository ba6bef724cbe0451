//! The settings of a definition that the web UI and commands summarize, besides showing its JSON.

use super::{AppDetail, JobDetail};
use serde_json::Value;

/// The maximum number of items shown for one setting.
const ITEMS_MAX: usize = 10;

/// One setting as it is displayed: its label, and its value, which is never empty.
pub type Setting = (&'static str, String);

/// Converts a JSON string (without its quotes) or a JSON number to text. Returns an empty string
/// for any other value.
fn word(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

fn yes_if_set(flag: &Value) -> String {
    match flag {
        Value::Bool(true) => String::from("yes"),
        _ => String::new(),
    }
}

fn joined(words: impl Iterator<Item = String>, between: &str) -> String {
    let mut words = words.filter(|word| !word.is_empty());
    let mut shown: Vec<String> = words.by_ref().take(ITEMS_MAX).collect();
    shown.extend(words.next().map(|_| String::from("…")));
    shown.join(between)
}

fn each(list: &Value, describe: impl Fn(&Value) -> String) -> String {
    joined(list.as_array().into_iter().flatten().map(describe), ", ")
}

fn constraint(parts: &Value) -> String {
    joined(parts.as_array().into_iter().flatten().map(word), " ")
}

fn health_check(check: &Value) -> String {
    let parts = [
        &check["protocol"],
        &check["path"],
        &check["command"]["value"],
    ];
    joined(parts.into_iter().map(word), " ")
}

fn volume(volume: &Value) -> String {
    let path = word(&volume["containerPath"]);
    match (
        word(&volume["persistent"]["size"]),
        word(&volume["hostPath"]),
    ) {
        (size, _) if !size.is_empty() => format!("{path} (persistent, {size} MiB)"),
        _ if volume["secret"].is_string() => format!("{path} (secret {})", word(&volume["secret"])),
        _ if volume["external"].is_object() => {
            format!("{path} (volume {})", word(&volume["external"]["name"]))
        }
        (_, host) => format!("{path} from {host}"),
    }
}

/// Formats one container of a pod for display, such as `web (nginx:1.27)`.
fn member(one: &Value) -> String {
    let runs = [&one["image"]["id"], &one["exec"]["command"]["shell"]];
    let runs = joined(runs.into_iter().map(word), ": ");
    format!("{} ({runs})", word(&one["name"]))
}

/// Formats the non-null entries of a JSON object as a list of keys and values, as in `canaries 1,
/// deadlineSeconds 120`.
fn keys(settings: &Value) -> String {
    let all = settings
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null());
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
    joined(
        all.map(|(key, value)| format!("{key} {}", text(value))),
        ", ",
    )
}

fn secrets(definition: &Value) -> String {
    let all = definition["secrets"].as_object().into_iter().flatten();
    joined(all.map(|(_, secret)| word(&secret["source"])), ", ")
}

fn given<const N: usize>(settings: [Setting; N]) -> Vec<Setting> {
    let settings = settings.into_iter();
    settings.filter(|(_, text)| !text.is_empty()).collect()
}

impl AppDetail {
    /// Summarizes the settings. Environment values are omitted, because they can be secrets.
    #[must_use]
    pub fn settings(&self) -> Vec<Setting> {
        let app = &self.definition;
        let container = &self.definition["container"];
        let ports = [
            each(&app["portDefinitions"], |port| word(&port["port"])),
            each(&container["portMappings"], |port| {
                word(&port["servicePort"])
            }),
        ];
        let pairs = |key: &str| app[key].as_object().into_iter().flatten();
        let labels = pairs("labels").map(|(key, value)| format!("{key}={}", word(value)));
        let variables = pairs("env")
            .chain(pairs("environment"))
            .map(|(key, _)| key.clone());
        given([
            ("command", word(&app["cmd"])),
            ("image", word(&container["docker"]["image"])),
            ("containers", each(&app["containers"], member)),
            ("service ports", joined(ports.into_iter(), ", ")),
            ("aliases", each(&app["aliases"], word)),
            ("stable identity", yes_if_set(&app["stableIdentity"])),
            ("segments", each(&app["segments"], word)),
            ("allows", each(&app["allowFrom"], word)),
            ("timeouts", keys(&app["timeouts"])),
            ("health checks", each(&app["healthChecks"], health_check)),
            ("rollout", keys(&app["rollout"])),
            ("autoscale", keys(&app["autoscale"])),
            ("limits", keys(&app["resourceLimits"])),
            ("constraints", each(&app["constraints"], constraint)),
            ("volumes", each(&container["volumes"], volume)),
            ("backup", keys(&app["backup"])),
            (
                "shared volumes",
                each(&app["volumes"], |one| word(&one["name"])),
            ),
            ("starts after", each(&app["dependencies"], word)),
            ("labels", joined(labels, ", ")),
            ("variables", joined(variables, ", ")),
            ("secrets", secrets(app)),
        ])
    }
}

impl JobDetail {
    /// Summarizes the job's settings, except for its schedule.
    #[must_use]
    pub fn settings(&self) -> Vec<Setting> {
        of_job(&self.definition)
    }
}

pub(crate) fn of_job(job: &Value) -> Vec<Setting> {
    let cpus = job["cpus"].as_f64().map(|cpus| super::counted(cpus, "CPU"));
    let amounts = cpus
        .into_iter()
        .chain(job["mem"].as_f64().map(|mem| format!("{mem} MiB")));
    let owner = [word(&job["ownerName"]), word(&job["owner"])];
    given([
        ("command", word(&job["command"])),
        ("image", word(&job["container"]["image"])),
        ("needs", joined(amounts, ", ")),
        ("network group", word(&job["networkGroup"])),
        ("segments", each(&job["segments"], word)),
        ("retries", word(&job["retries"])),
        ("constraints", each(&job["constraints"], constraint)),
        ("secrets", secrets(job)),
        ("owner", joined(owner.into_iter(), " ")),
    ])
}
