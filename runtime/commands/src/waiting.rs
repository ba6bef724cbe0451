//! What `tepui execute` prints while its tasks wait for an offer that is large enough.

use super::leader_page;
use crate::{command_line, plain};
use std::time::Duration;
use tepui_api::ASKS_FOR_LABEL;
use tepui_api::encoded;
use tepui_api::view::{Cause, Why};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::{Range, Ranges, Resource, Resources, Role, Value};
use tepui_mesos::convert::framework;
use tepui_mesos::v1;
use tepui_packing::fit::explain::why_waiting;
use tepui_packing::input::Wanted;
use tepui_process::cli::report;
use tepui_process::net::find::Masters;

/// How long tasks must have waited for an offer before the command prints why they are waiting.
const EXPLAIN_AFTER: Duration = Duration::from_secs(3);

/// The interval at which the reason for the wait is checked again.
const INTERVAL: Duration = Duration::from_secs(30);

/// The resources that a task can ask for.
const NAMES: [&str; 5] = ["cpus", "mem", "disk", "ports", "gpus"];

/// Describes tasks that are waiting for an offer: their resources, role and number, and the masters
/// to query about them.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    pub(super) masters: Masters,
    pub(super) resources: Resources,
    pub(super) role: String,
    pub(super) instances: u32,
}

/// Returns a warning if a resource name looks like a typo, such as `cpu`.
pub(super) fn misspelt(resources: &Resources) -> Option<String> {
    let names = resources.iter().map(Resource::name);
    let mut mistakes = names.filter_map(|name| {
        let is_near = |known: &&&str| known.starts_with(name) || name.starts_with(**known);
        let near = NAMES.iter().find(is_near).filter(|near| **near != name)?;
        Some(format!("no agent has '{name}'; did you mean '{near}'?"))
    });
    mistakes.next()
}

/// Adds a label that announces the resources the framework is waiting for, so that `tepui why` can
/// read them.
///
/// # Errors
/// If the framework's description is invalid.
pub(super) fn announce(info: &FrameworkInfo, needs: &Resources) -> Result<FrameworkInfo, String> {
    let label = v1::Label {
        key: Some(ASKS_FOR_LABEL.to_owned()),
        value: Some(needs.to_string()),
    };
    let labelled = v1::FrameworkInfo {
        labels: Some(v1::Labels {
            labels: vec![label],
        }),
        ..framework::to_v1(info)
    };
    framework::to_core(&labelled).map_err(|error| error.to_string())
}

/// Returns the reasons why the allocator withholds free resources, with commands that would help.
/// `why` is the leader's response.
fn held_back(why: &[u8]) -> Option<Vec<String>> {
    let why: Why = serde_json::from_slice(why).ok()?;
    // Report only these causes, which stand for disabled agents, quotas, unanswered offers and held
    // capacity. The planner explains all others.
    let is_policy = |cause: &&Cause| ["A4", "C1", "C2", "D4", "H2"].contains(&cause.id.as_str());
    let cause = why.causes.first().filter(is_policy)?;
    let remedies = cause.remedies.iter().filter(|one| !one.command.is_empty());
    let commands = remedies.map(|one| format!("would help: {}", command_line(&one.command)));
    let sentence = plain(&cause.text).into_owned();
    Some(std::iter::once(sentence).chain(commands).collect())
}

/// Explains why no agent has these ports free, or returns `None` if one does. `agents` is the
/// response of `/slaves`.
fn without_ports(agents: &[u8], wanted: &Ranges) -> Option<String> {
    let agents: serde_json::Value = serde_json::from_slice(agents).ok()?;
    let ranges = |agent: &serde_json::Value, kind: &str| {
        let text = format!("ports:{}", agent[kind]["ports"].as_str()?);
        let parsed = Resources::parse(&text, &Role::any()).ok()?;
        parsed.iter().find_map(|item| match &item.value {
            Value::Ranges(ranges) => Some(ranges.clone()),
            _ => None,
        })
    };
    let agents = agents["slaves"].as_array()?;
    let having: Vec<_> = agents
        .iter()
        .filter(|agent| ranges(agent, "resources").is_some_and(|all| all.contains(wanted)))
        .collect();
    let is_free = |agent: &&serde_json::Value| {
        ranges(agent, "used_resources").is_none_or(|used| used.intersection(wanted).is_empty())
    };
    let list: Vec<String> = wanted.as_slice().iter().map(Range::to_string).collect();
    let wanted = format!("ports:[{}]", list.join(","));
    match having.first() {
        None if agents.is_empty() => None,
        None => Some(format!(
            "no agent offers {wanted}: choose ports from 31000 to 32000, or start agents with \
             --resources='{wanted}'"
        )),
        Some(_) if having.iter().any(is_free) => None,
        Some(_) => Some(format!("{wanted} is in use on every agent that has it")),
    }
}

impl Waiting {
    /// Prints why the tasks wait, and prints again whenever the reason changes. Never returns: the
    /// caller aborts this future.
    pub(super) async fn explain(self) {
        tokio::time::sleep(EXPLAIN_AFTER).await;
        let mut printed = Vec::new();
        let mut answered = false;
        loop {
            let this = self.clone();
            let runtime = tokio::runtime::Handle::current();
            let looking = tepui_spawn::spawn_blocking(move || this.reasons(&runtime));
            let reasons = looking.await.unwrap_or_else(|panic| Err(panic.to_string()));
            answered |= reasons.is_ok();
            let lines = reasons.unwrap_or_else(|error| vec![error]);
            if lines != printed {
                let what = match answered {
                    true => "an offer that is large enough",
                    false => "a leader",
                };
                report(format_args!("still waiting for {what}"));
                for line in &lines {
                    report(format_args!("  {line}"));
                }
                printed = lines;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the reasons why the tasks are still waiting for resources.
    ///
    /// # Errors
    /// When no master answers.
    fn reasons(&self, runtime: &tokio::runtime::Handle) -> Result<Vec<String>, String> {
        let unknown = self.unknown_names();
        if !unknown.is_empty() {
            return Ok(unknown);
        }
        let ask = |_: &str, path: &str| {
            let page = runtime.block_on(leader_page(&self.masters, path));
            page.map_err(|error| error.to_string())
        };
        if let Some(ports) = self.ports() {
            let agents = ask("", "/slaves")?;
            if let Some(reason) = without_ports(&agents, &ports) {
                return Ok(vec![reason]);
            }
        }
        let role = encoded(&self.role);
        let shape = self.shape();
        let why = ask("", &format!("/tepui/v1/why?role={role}&shape={shape}"));
        if let Some(lines) = why.ok().and_then(|why| held_back(&why)) {
            return Ok(lines);
        }
        let masters = self.masters.addresses().join(",");
        why_waiting(&masters, &self.wanted()?, &self.role, &ask).map_err(|error| error.to_string())
    }

    /// Formats the resources of one task, as in `cpus=1,mem=64`.
    fn shape(&self) -> String {
        let amounts = self.resources.iter().filter_map(|item| match &item.value {
            Value::Scalar(amount) => Some(format!("{}={}", item.name(), amount.to_f64())),
            _ => None,
        });
        amounts.collect::<Vec<_>>().join(",")
    }

    /// The ports that the tasks need, as ranges that can be compared with an agent's `ports`
    /// resource.
    fn ports(&self) -> Option<Ranges> {
        let mut values = self.resources.iter().filter(|item| item.name() == "ports");
        values.find_map(|item| match &item.value {
            Value::Ranges(ranges) => Some(ranges.clone()),
            _ => None,
        })
    }

    /// Returns a warning for each requested custom resource, such as `licenses`, which agents have
    /// only if an operator adds it.
    fn unknown_names(&self) -> Vec<String> {
        let names = self.resources.iter().map(Resource::name);
        let unknown = names.filter(|name| !NAMES.contains(name));
        let line = |name| {
            let list = NAMES.join(", ");
            format!(
                "'{name}' in --resources is not one of {list}: it is possible that no agent \
                     has it"
            )
        };
        unknown.map(line).collect()
    }

    fn wanted(&self) -> Result<Wanted, String> {
        let mut parts = vec![format!("count={}", self.instances)];
        for resource in self.resources.iter() {
            let amount = match &resource.value {
                Value::Scalar(scalar) => scalar.to_f64(),
                Value::Ranges(ranges) => ranges.count() as f64,
                Value::Set(set) => set.as_slice().len() as f64,
            };
            // Add a unit to the amount of memory. The planner would reject a small amount without a
            // unit as a likely mistake.
            let unit = if resource.name() == "mem" { "MB" } else { "" };
            parts.push(format!("{}={amount}{unit}", resource.name()));
        }
        parts.join(",").parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_used_ports_are_named() {
        let agents = |used: &str| {
            let resources = r#""resources":{"ports":"[31000-32000]"}"#;
            format!(r#"{{"slaves":[{{{resources},"used_resources":{used}}}]}}"#).into_bytes()
        };
        let ports = |first: u64| {
            Ranges::new(vec![Range {
                begin: first,
                end: first,
            }])
            .unwrap()
        };
        let free = agents("{}");
        assert_eq!(without_ports(&free, &ports(31_080)), None);
        let reason = without_ports(&free, &ports(8_080)).unwrap();
        assert!(
            reason.starts_with("no agent offers ports:[8080-8080]"),
            "{reason}"
        );
        let used = agents(r#"{"ports":"[31080-31080]"}"#);
        let reason = without_ports(&used, &ports(31_080)).unwrap();
        assert!(reason.contains("in use"), "{reason}");
        assert_eq!(without_ports(&used, &ports(31_081)), None);
        assert_eq!(without_ports(br#"{"slaves":[]}"#, &ports(1)), None);
    }
}
