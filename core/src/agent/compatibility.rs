//! Whether an agent can continue with its tasks after the operator has changed its description.

use crate::model::{AgentInfo, Domain};
use crate::resources::{AttributeValue, Attributes, Resources};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Which changes of an agent's description are accepted while its tasks may still run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReconfigurationPolicy {
    /// No changes are accepted.
    #[default]
    Equal,
    /// Accepts additional resources, additional attributes, and a domain if there was none.
    Additive,
}

/// A part of an agent's description that changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    what: String,
    before: String,
    now: String,
    /// Whether the change only adds to the previous value.
    pub(super) is_addition: bool,
}

impl core::fmt::Display for Change {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let shown = |text: &str| match text {
            "" => String::from("none"),
            text => String::from(text),
        };
        let before = shown(&self.before);
        let now = shown(&self.now);
        write!(f, "{}: {before} before, {now} now", self.what)
    }
}

/// All differences between two descriptions of one agent. Its address may change at any time, so it
/// is not compared.
pub(super) fn changes(before: &AgentInfo, now: &AgentInfo) -> Vec<Change> {
    let mut changes = Vec::new();
    if before.hostname != now.hostname {
        changes.push(Change {
            what: String::from("host name"),
            before: before.hostname.clone(),
            now: now.hostname.clone(),
            is_addition: false,
        });
    }
    let resources = [&before.resources, &now.resources].map(Resources::unallocated);
    of_resources(&resources, &mut changes);
    of_attributes([&before.attributes, &now.attributes], &mut changes);
    if before.domain != now.domain {
        let shown = |domain: &Option<Domain>| {
            let domain = domain.as_ref();
            domain.map_or_else(String::new, |d| format!("{}/{}", d.region, d.zone))
        };
        changes.push(Change {
            what: String::from("domain"),
            before: shown(&before.domain),
            now: shown(&now.domain),
            is_addition: before.domain.is_none(),
        });
    }
    changes
}

/// Whether the host name has changed only because it is the agent's address, which has changed.
pub(super) fn has_moved(before: &AgentInfo, now: &AgentInfo) -> bool {
    let is_address = |info: &AgentInfo| info.hostname.trim_matches(['[', ']']) == info.ip;
    before.ip != now.ip && is_address(before) && is_address(now)
}

fn of_resources([before, now]: &[Resources; 2], changes: &mut Vec<Change>) {
    let kinds: BTreeSet<_> = before
        .iter()
        .chain(now.iter())
        .map(|item| &item.kind)
        .collect();
    for kind in kinds {
        let values = [before, now].map(|all| all.find(kind).map(|item| &item.value));
        if values[0] == values[1] {
            continue;
        }
        let shown = values.map(|value| value.map_or_else(String::new, ToString::to_string));
        let [old, new] = shown;
        let is_addition = match values {
            [Some(old), Some(new)] => new.contains(old),
            [old, _] => old.is_none(),
        };
        changes.push(Change {
            what: kind.to_string(),
            before: old,
            now: new,
            is_addition,
        });
    }
}

fn of_attributes(sides: [&Attributes; 2], changes: &mut Vec<Change>) {
    let all = sides.iter().flat_map(|side| side.iter());
    let names: BTreeSet<_> = all.map(|attribute| &attribute.name).collect();
    for name in names {
        // An agent may have several attributes with the same name, so collect all values of this
        // name, before and after the change.
        let values = sides.map(|side| {
            let named = side.iter().filter(|attribute| attribute.name == *name);
            named.map(|attribute| &attribute.value).collect::<Vec<_>>()
        });
        if values[0] == values[1] {
            continue;
        }
        let [old, new] = &values;
        let is_kept = old.iter().zip(new).all(|(old, new)| match (old, new) {
            (AttributeValue::Ranges(old), AttributeValue::Ranges(new)) => new.contains(old),
            (old, new) => old == new,
        });
        let shown = |values: &[&AttributeValue]| {
            let values: Vec<_> = values.iter().map(ToString::to_string).collect();
            values.join(", ")
        };
        changes.push(Change {
            what: format!("attribute {name}"),
            before: shown(old),
            now: shown(new),
            is_addition: is_kept && old.len() <= new.len(),
        });
    }
}

/// The command-line flags that would restore the previous values of everything that changed between
/// `before` and `now`.
pub(super) fn former_flags(before: &AgentInfo, now: &AgentInfo) -> String {
    let domain = |domain: &Domain| {
        let names = [&domain.region, &domain.zone].map(|name| format!("{name:?}"));
        let [region, zone] = names;
        format!(r#"{{"fault_domain":{{"region":{{"name":{region}}},"zone":{{"name":{zone}}}}}}}"#)
    };
    let flags = [
        (
            before.hostname != now.hostname,
            "--hostname",
            before.hostname.clone(),
        ),
        (
            before.resources != now.resources,
            "--resources",
            before.resources.unallocated().to_string(),
        ),
        (
            before.attributes != now.attributes,
            "--attributes",
            before.attributes.to_string(),
        ),
        (
            before.domain != now.domain,
            "--domain",
            before.domain.as_ref().map_or_else(String::new, domain),
        ),
    ];
    let changed = flags.into_iter().filter(|(is_changed, _, _)| *is_changed);
    let texts = changed.map(|(_, name, value)| match value.as_str() {
        "" => format!("without {name}"),
        // Quote the value, so that the flag can be pasted into a shell.
        value => format!("{name}='{}'", value.replace('\'', r"'\''")),
    });
    texts.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(resources: &str, attributes: &str) -> AgentInfo {
        AgentInfo {
            id: None,
            hostname: String::from("h"),
            ip: String::new(),
            port: 5051,
            resources: resources.parse().unwrap(),
            attributes: attributes.parse().unwrap(),
            domain: None,
            host: None,
        }
    }

    /// Returns each change as a pair: whether it is an addition, and its description.
    fn found(before: (&str, &str), now: (&str, &str)) -> Vec<(bool, String)> {
        let changes = changes(&agent(before.0, before.1), &agent(now.0, now.1));
        let texts = changes
            .iter()
            .map(|change| (change.is_addition, change.to_string()));
        texts.collect()
    }

    #[test]
    fn more_of_everything_is_an_addition() {
        let before = ("cpus:4;ports:[1-10];cpus(web):1", "rack:a;bays:[1-2]");
        assert_eq!(found(before, before), []);
        let now = (
            "cpus:5;ports:[1-20];cpus(web):1;gpus:1",
            "zone:z;rack:a;bays:[1-3];rack:b",
        );
        let changes = found(before, now);
        let text = |index: usize| changes[index].1.as_str();
        assert_eq!(text(0), "cpus: 4 before, 5 now");
        assert_eq!(text(1), "gpus: none before, 1 now");
        assert_eq!(text(2), "ports: [1-10] before, [1-20] now");
        assert_eq!(text(4), "attribute rack: a before, a, b now");
        assert_eq!(changes.len(), 6);
        assert!(changes.iter().all(|(is_addition, _)| *is_addition));
        assert!(
            found(now, before)
                .iter()
                .all(|(is_addition, _)| !is_addition)
        );
    }

    #[test]
    fn what_is_replaced_is_no_addition() {
        for (before, now) in [
            (("cpus:4", ""), ("cpus(web):4", "")),
            (("ports:[1-10]", ""), ("ports:[2-20]", "")),
            (("", "rack:a"), ("", "rack:b")),
            (("", "rack:1"), ("", "rack:2")),
        ] {
            let changes = found(before, now);
            let is_lossless = changes.iter().all(|(is_addition, _)| *is_addition);
            assert!(!is_lossless, "{changes:?}");
        }
    }

    #[test]
    fn a_first_domain_is_an_addition() {
        let before = agent("cpus:1", "it's:x");
        let mut now = agent("cpus:1", "");
        now.domain = Some(Domain {
            region: String::from("r"),
            zone: String::from("z"),
        });
        let of_domain = |changes: Vec<Change>| changes.last().unwrap().clone();
        assert!(of_domain(changes(&before, &now)).is_addition);
        assert!(!of_domain(changes(&now, &before)).is_addition);
        let domain = r#"{"fault_domain":{"region":{"name":"r"},"zone":{"name":"z"}}}"#;
        assert_eq!(
            former_flags(&now, &before),
            format!("without --attributes --domain='{domain}'")
        );
        assert_eq!(
            former_flags(&before, &now),
            r"--attributes='it'\''s:x' without --domain"
        );
    }
}
