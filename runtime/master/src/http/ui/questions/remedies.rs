//! What would help, with the names that people use and with commands to paste.

use tepui_core::allocator::Remedy;
use tepui_core::ids::AgentId;
use tepui_page::model::{AgentState, Cluster, Framework};
use tepui_page::view;

/// One remedy of the allocator, as one or several that a command each carries out. `waiting` is the
/// framework that was asked about.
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
                let text = format!("Take back the offers of {name}, or set --offer_timeout.");
                // To name one offer is enough: the leader takes back all of its framework.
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

/// As [`shown`], if ports are missing. The core's advice to add agents names only amounts.
pub fn for_ports(remedy: &Remedy, waiting: Option<&Framework>, all: &Cluster) -> Vec<view::Remedy> {
    if !matches!(remedy, Remedy::AddAgents { .. }) {
        return shown(remedy, waiting, all);
    }
    let text = "End the tasks that use the ports, or add the ports to an agent's --resources.";
    vec![view::Remedy {
        text: text.to_owned(),
        command: Vec::new(),
    }]
}

/// The core only counts the agents whose disks are full.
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

/// The core only counts the agents that are not on the whitelist.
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
