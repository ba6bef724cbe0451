//! Parses changes from HTML forms. Every field is a string, and an empty field counts as absent.

use super::{Act, MachineName, Planned, TaskName};
use crate::answer::Parameters;
use crate::model::{Amounts, Cluster, Limit};
use crate::time::{Moment, SECOND, parse_span};

/// Parses the change that a form describes.
///
/// # Errors
/// If a field is missing or invalid. The message identifies the field and the valid values.
pub(crate) fn read(form: &Parameters, cluster: &Cluster) -> Result<Act, String> {
    let all = |name| form.all(name).map(str::to_string).collect::<Vec<_>>();
    let one = |name: &str| match form.get(name) {
        "" => Err(format!("The field {name} is empty.")),
        value => Ok(value.to_string()),
    };
    let agents = || match all("agent") {
        agents if agents.is_empty() => Err("No agent is selected.".to_string()),
        agents => Ok(agents),
    };
    Ok(match form.get("do") {
        "kill" => Act::Kill {
            tasks: tasks(form)?,
        },
        "drain" => Act::Drain {
            agents: agents()?,
            grace: span(form.get("grace"))?.map(|millis| millis / SECOND),
            mark_gone: !form.get("mark_gone").is_empty(),
        },
        "start-drain" => Act::StartDrain {
            agents: agents()?,
            grace: span(form.get("grace"))?.map(|millis| millis / SECOND),
            mark_gone: !form.get("mark_gone").is_empty(),
            start_first: !form.get("start_first").is_empty(),
            timeout: None,
            id: None,
        },
        "rebalance" => Act::Rebalance {
            app: one("app").ok(),
            at_once: None,
            timeout: None,
            id: None,
        },
        verb @ ("remove-host" | "replace-host") => Act::RemoveHost {
            host: one("host")?,
            replace: verb == "replace-host",
            force: !form.get("force").is_empty(),
            timeout: None,
            id: None,
        },
        "deactivate" => Act::Deactivate { agents: agents()? },
        "reactivate" => Act::Reactivate { agents: agents()? },
        "mark-gone" => Act::MarkGone { agents: agents()? },
        "teardown" => Act::Teardown {
            framework: one("framework")?,
        },
        "forget-filters" => Act::ForgetFilters {
            framework: one("framework")?,
        },
        "rescind" => match all("offer") {
            offers if offers.is_empty() => return Err("No offer is selected.".to_string()),
            offers => Act::Rescind { offers },
        },
        "quota" => quota(form, one("role")?, cluster)?,
        "weight" => {
            let role = one("role")?;
            let weight = match form.get("weight") {
                "" => cluster.roles().get(&*role).map_or(1.0, |role| role.weight),
                weight => number("weight", weight)?.unwrap_or(1.0),
            };
            Act::Weight { role, weight }
        }
        verb @ ("preemptible" | "not-preemptible") => Act::Preemptible {
            role: one("role")?,
            preemptible: verb == "preemptible",
        },
        "schedule" => schedule(form, cluster)?,
        "cancel" => {
            let from = one("from")?;
            let machines = machines(form)?;
            let mut windows = planned(cluster);
            let is_meant =
                |window: &Planned| window.from.to_string() == from && window.machines == machines;
            let known = windows.len();
            windows.retain(|window| !is_meant(window));
            if windows.len() == known {
                return Err("This window is no longer planned.".to_string());
            }
            Act::Schedule { windows }
        }
        "down" => Act::Down {
            machines: machines(form)?,
        },
        "up" => Act::Up {
            machines: machines(form)?,
        },
        "" => return Err("The field do is missing.".to_string()),
        other => return Err(format!("There is no action {other}.")),
    })
}

fn tasks(form: &Parameters) -> Result<Vec<TaskName>, String> {
    // Split at the first slash: task ids may contain slashes, but framework ids do not.
    let tasks = form
        .all("task")
        .map(|name| {
            let (framework, task) = name
                .split_once('/')
                .ok_or("Specify a task as FRAMEWORK/TASK.")?;
            Ok(TaskName {
                framework: framework.to_string(),
                task: task.to_string(),
            })
        })
        .collect::<Result<Vec<_>, String>>()?;
    if tasks.is_empty() {
        Err("No task is selected.".to_string())
    } else {
        Ok(tasks)
    }
}

fn span(text: &str) -> Result<Option<u64>, String> {
    match text {
        "" => Ok(None),
        text => match parse_span(text) {
            Some(span) => Ok(Some(span)),
            None => Err(format!("Write a time as 90s, 30m or 2h, not {text}.")),
        },
    }
}

fn number(field: &str, text: &str) -> Result<Option<f64>, String> {
    match text.trim() {
        "" => Ok(None),
        text => match text.parse::<f64>() {
            Ok(number) if number.is_finite() && number >= 0.0 => Ok(Some(number)),
            _ => Err(format!("The field {field} needs a number, not {text}.")),
        },
    }
}

/// Parses a quota form. Memory and disk are in MiB. A form without any amount keeps the role's
/// current quota.
fn quota(form: &Parameters, role: String, cluster: &Cluster) -> Result<Act, String> {
    if !form.iter().any(|(name, _)| name.starts_with("guarantee-")) {
        let now = cluster.roles().get(&*role);
        let guarantee = now.map(|role| role.guarantee).unwrap_or_default();
        return Ok(Act::Quota {
            role,
            guarantee,
            limit: now.map(|r| r.limit).unwrap_or_default(),
        });
    }
    let read = |kind: &str, resource: &str| {
        let field = format!("{kind}-{resource}");
        number(&field, form.get(&field))
    };
    let sure = |resource| Ok::<f64, String>(read("guarantee", resource)?.unwrap_or(0.0));
    Ok(Act::Quota {
        role,
        guarantee: Amounts::new(sure("cpus")?, sure("mem")?, sure("disk")?, sure("gpus")?),
        limit: Limit {
            cpus: read("limit", "cpus")?,
            mem: read("limit", "mem")?,
            disk: read("limit", "disk")?,
            gpus: read("limit", "gpus")?,
        },
    })
}

fn machines(form: &Parameters) -> Result<Vec<MachineName>, String> {
    let names = form
        .all("machine")
        .flat_map(|names| names.split_whitespace());
    let machines: Vec<_> = names
        .map(|name| {
            let (hostname, ip) = name.split_once(',').unwrap_or((name, ""));
            MachineName {
                hostname: hostname.to_string(),
                ip: ip.to_string(),
            }
        })
        .collect();
    if machines.is_empty() {
        Err("No machine is specified.".to_string())
    } else {
        Ok(machines)
    }
}

/// Returns the current schedule. Mesos' API can only replace the whole schedule.
fn planned(cluster: &Cluster) -> Vec<Planned> {
    let windows = cluster.maintenance.iter().map(|window| {
        let machines = window.machines.iter().map(|machine| MachineName {
            hostname: machine.hostname.to_string(),
            ip: machine.ip.to_string(),
        });
        Planned {
            from: window.from,
            until: window.until,
            machines: machines.collect(),
        }
    });
    windows.collect()
}

/// Returns the schedule with one window added. Fills in the addresses of known agents.
fn schedule(form: &Parameters, cluster: &Cluster) -> Result<Act, String> {
    let mut machines = machines(form)?;
    for machine in machines.iter_mut().filter(|machine| machine.ip.is_empty()) {
        let mut agents = cluster.agents().values();
        let agent = agents.find(|agent| *agent.hostname == *machine.hostname);
        let address = agent.and_then(|agent| agent.address.rsplit_once(':'));
        machine.ip = address.map(|(ip, _)| ip.to_string()).unwrap_or_default();
    }
    let from = form.get("from");
    let from = Moment::parse(from)
        .ok_or_else(|| format!("Write the start as 2026-12-24T22:00, in UTC, not {from}."))?;
    let span = span(form.get("for"))?;
    let until = span.map(|span| Moment(from.0.saturating_add(span)));
    let mut windows = planned(cluster);
    windows.push(Planned {
        from,
        until,
        machines,
    });
    windows.sort_by_key(|window| window.from);
    Ok(Act::Schedule { windows })
}
