//! Adds and removes servers through HAProxy's runtime API. Unlike a reload, that leaves no old
//! worker behind, and keeps the results of health checks.
//!
//! A removed server is only disabled, because HAProxy cannot delete a server that has connections.
//! The next reload drops it.

use super::process::Process;
use std::collections::BTreeMap;

/// Above this number of changed servers, a reload is faster.
const CHANGES_MAX: usize = 200;

/// A configuration that the default template has rendered, split into its servers and the rest.
#[derive(Default)]
struct Layout<'a> {
    other_lines: Vec<&'a str>,
    /// The address and options of each server, by `backend/server`. The options include those of
    /// `default-server`, which the runtime API does not apply.
    servers: BTreeMap<String, String>,
}

impl<'a> Layout<'a> {
    fn parse(text: &'a str) -> Layout<'a> {
        let mut layout = Layout::default();
        let mut defaults = Vec::new();
        let mut own_defaults = Vec::new();
        let mut backend = None;
        for line in text.lines() {
            match (Vec::from_iter(line.split_whitespace()).as_slice(), backend) {
                (["backend", name], _) => {
                    backend = Some(*name);
                    own_defaults.clone_from(&defaults);
                }
                (["default-server", options @ ..], None) => defaults.extend_from_slice(options),
                (["default-server", options @ ..], Some(_)) => {
                    own_defaults.extend_from_slice(options);
                }
                // The servers without checks are not instances, but part of the template.
                (["server", name, address, options @ ..], Some(backend))
                    if !options.contains(&"no-check") =>
                {
                    let words = [&[*address][..], &own_defaults, options].concat();
                    (layout.servers).insert(format!("{backend}/{name}"), words.join(" "));
                    continue;
                }
                _ => {}
            }
            layout.other_lines.push(line);
        }
        layout
    }
}

/// The difference between two configurations that differ only in their servers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Each `backend/server`, with its address and options.
    added: Vec<(String, String)>,
    pub removed: Vec<String>,
}

impl Changes {
    /// `None` if the change needs a reload.
    pub fn between(old: &str, new: &str) -> Option<Changes> {
        let old = Layout::parse(old);
        let new = Layout::parse(new);
        if old.other_lines != new.other_lines {
            return None;
        }
        let mut changes = Changes::default();
        for (name, options) in &new.servers {
            match old.servers.get(name) {
                Some(before) if before == options => {}
                Some(_) => return None,
                // HAProxy 2.6 cannot add such a server, and would log an alert.
                None if options.contains(" cookie ") => return None,
                None => changes.added.push((name.clone(), options.clone())),
            }
        }
        let gone = (old.servers.into_keys()).filter(|name| !new.servers.contains_key(name));
        changes.removed = gone.collect();
        (changes.added.len() + changes.removed.len() <= CHANGES_MAX).then_some(changes)
    }

    /// Applies the changes to the current worker. An error has HAProxy's response; only a reload
    /// can then complete the change. For example, a `source` backend accepts no new servers.
    pub(crate) async fn apply(&self, process: &Process) -> Result<(), String> {
        let workers = process.workers().await.ok_or("no response")?;
        let [pid] = workers.current[..] else {
            return Err(String::from("there are several current workers"));
        };
        // Add before removing, so that a backend is never empty in between.
        for (name, options) in &self.added {
            let response = ask(process, pid, &format!("add server {name} {options}")).await?;
            // A server exists already if it was removed since the last reload.
            if !response.contains("New server registered") && !response.contains("Already exists") {
                return Err(response);
            }
            run(process, pid, &format!("enable health {name}")).await?;
            run(process, pid, &format!("enable server {name}")).await?;
        }
        for name in &self.removed {
            run(process, pid, &format!("disable server {name}")).await?;
        }
        Ok(())
    }
}

async fn ask(process: &Process, pid: u32, command: &str) -> Result<String, String> {
    // A successful command prints an empty line. Without it, the connection was lost.
    match process.ask_worker(pid, command).await {
        Some(response) if !response.is_empty() => Ok(response.trim().to_owned()),
        _ => Err(String::from("no response")),
    }
}

/// Runs a command that prints nothing if it succeeds.
async fn run(process: &Process, pid: u32, command: &str) -> Result<(), String> {
    let response = ask(process, pid, command).await?;
    if response.is_empty() {
        Ok(())
    } else {
        Err(response)
    }
}

#[test]
fn only_a_change_of_instances_needs_no_reload() {
    let config = |rest: &str| {
        format!("defaults\n default-server check\nbackend web\n default-server fall 2\n{rest}\n")
    };
    let old = config(" server a 10.0.0.1:80");
    let expected = Changes {
        added: vec![("web/b".into(), "10.0.0.2:80 check fall 2 proto h2".into())],
        removed: vec!["web/a".into()],
    };
    let new = config(" server b 10.0.0.2:80 proto h2");
    assert_eq!(Changes::between(&old, &new), Some(expected));
    for rest in [
        " server a 10.0.0.1:80 proto h2",
        " server b 10.0.0.2:80 cookie b",
        " server a 10.0.0.1:80\n timeout server 5s",
        " server a 10.0.0.1:80\n server waiting abns@a backup no-check",
    ] {
        assert_eq!(Changes::between(&old, &config(rest)), None, "{rest}");
    }
}
