//! Turns the allocator's remedies for a waiting framework into suggestions for operators, with
//! readable names and with commands that can be pasted into a shell.

use tepui_api::model::{AgentState, Cluster, Framework};
use tepui_api::view;
use tepui_core::allocator::Remedy;
use tepui_core::ids::AgentId;

/// Converts one of the allocator's remedies to one or more suggestions, each with a command.
/// `waiting` is the framework that the query is about.
pub fn shown(remedy: &Remedy, waiting: Option<&Framework>, cluster: &Cluster) -> Vec<view::Remedy> {
    let with = |text: String, words: &[&str]| view::Remedy {
        text,
        command: words.iter().map(|word| (*word).to_owned()).collect(),
    };
    let one = |words: &[&str]| vec![with(remedy.to_string(), words)];
    match remedy {
        Remedy::Reactivate { agents } => {
            let ids = agents.iter().map(AgentId::as_str);
            one(&["reactivate"].into_iter().chain(ids).collect::<Vec<_>>())
        }
        Remedy::RaiseLimits { role, to } => {
            let limits = listed(to.iter().map(|(name, limit)| (&**name, limit.to_f64())));
            one(&["quota", "set", role.as_str(), "--limit", &limits])
        }
        Remedy::LowerGuarantees { roles } => {
            let each = roles.iter().map(|(role, to)| {
                let amounts = ["cpus", "mem", "disk", "gpus"].into_iter();
                let amounts = listed(amounts.map(|name| (name, to.milli(name) as f64 / 1e3)));
                let text = format!("Lower the guarantee of role {role} to what it has.");
                with(
                    text,
                    &["quota", "set", role.as_str(), "--guarantee", &amounts],
                )
            });
            each.collect()
        }
        Remedy::SetWeight { role, to } => {
            one(&["weights", "set", role.as_str(), &to.to_f64().to_string()])
        }
        Remedy::Rescind { frameworks } => {
            let each = frameworks.iter().map(|id| {
                let name = cluster
                    .framework(id.as_str())
                    .map_or(id.as_str(), |framework| &*framework.name);
                let text = format!("Rescind the offers of {name}, or set --offer_timeout.");
                // One offer ID is enough: the leader rescinds all offers of its framework.
                let offers = cluster.offers().values();
                let held = offers.filter(|offer| *offer.framework_id == *id.as_str());
                match held.min_by_key(|offer| (offer.since, &offer.id)) {
                    Some(offer) => with(text, &["rescind", &offer.id]),
                    None => with(text, &[]),
                }
            });
            each.collect()
        }
        Remedy::ForgetFilters => match waiting {
            Some(framework) => one(&["forget-filters", &framework.id]),
            None => one(&[]),
        },
        _ => one(&[]),
    }
}

/// Like [`shown`], for missing ports. The core's advice to add agents mentions only scalar amounts.
pub fn for_ports(remedy: &Remedy, waiting: Option<&Framework>, all: &Cluster) -> Vec<view::Remedy> {
    if !matches!(remedy, Remedy::AddAgents { .. }) {
        return shown(remedy, waiting, all);
    }
    let text = "Stop the tasks that use the ports, or add the ports to an agent's --resources.";
    vec![view::Remedy {
        text: text.to_owned(),
        command: Vec::new(),
    }]
}

/// The fix for agents with full disks. The core reports only how many there are, so their host
/// names are looked up here.
pub fn for_disks(cluster: &Cluster) -> Option<view::Remedy> {
    let mut agents = cluster.agents().values();
    let host = &agents
        .find(|one| one.state == AgentState::DiskFull)?
        .hostname;
    Some(view::Remedy {
        text: format!("Free space on the disk that has the --work_dir of {host}."),
        command: ["agents", "--state", "disk-full"].map(str::to_owned).into(),
    })
}

/// The fix for agents that are not on the whitelist. The core reports only how many there are.
pub fn for_whitelist() -> view::Remedy {
    view::Remedy {
        text: "Add their host names to the file of --whitelist on each master.".to_owned(),
        command: ["agents", "--state", "unlisted"].map(str::to_owned).into(),
    }
}

fn listed<'a>(amounts: impl Iterator<Item = (&'a str, f64)>) -> String {
    let each = amounts.map(|(name, amount)| format!("{name}={amount}"));
    each.collect::<Vec<_>>().join(",")
}
