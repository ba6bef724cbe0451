//! Finds out which tasks of a simulated cluster wait, and why.
//!
//! A task waits because its framework declines all offers, or because the master does not offer
//! what is free. The framework's reason comes from the function by which it decides
//! ([`Instances::misfit`]). The master's reason is a quota.
//!
//! [`Instances::misfit`]: super::Instances::misfit

use super::cluster::Cluster;
use super::instances::{Misfit, Standing};
use super::plan::Unit;
use super::state::SHARED;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::frameworks;
use tepui_core::placement::{Free, Lacks, Shape};
use tepui_core::resources::{Quantities, Role};
use tepui_plan::cluster::{offered, shape_in_words};

/// Waiting tasks of one kind, and why they wait.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Waiting {
    /// The role of the tasks.
    pub role: String,
    /// The application of the tasks.
    pub application: String,
    /// The number of tasks.
    pub tasks: usize,
    /// The resources that each task requests, as text.
    pub shape: String,
    /// The resources that each task requests.
    #[serde(skip)]
    pub asks: Shape,
    /// For each resource, on how many machines too little of it is free.
    pub short_on: BTreeMap<&'static str, usize>,
    /// For each constraint, how many machines it forbids.
    pub forbidden_on: BTreeMap<String, usize>,
    /// On how many machines a task would fit that the master does not offer to the role.
    pub kept_from_it_on: usize,
    /// Why the master does not offer these machines: a limit of the role, or guarantees of other
    /// roles.
    pub kept_because: Option<String>,
    /// The message of the status update, if the launch was rejected or failed.
    pub refused: Option<String>,
}

/// What a role may use of one machine.
pub(super) struct FreeFor {
    machine: usize,
    pub(super) free: Free,
    room: frameworks::Room,
}

/// The machines that can be offered, with their free resources for one role.
pub(super) fn free_for(cluster: &Cluster, role: &Role) -> Vec<FreeFor> {
    let leading = cluster.leading();
    let marks = &leading.operator_state().marks;
    let agents = leading.snapshot_of_agents().agents.into_iter();
    let open = agents.filter(|agent| agent.connected && !marks.contains_key(&agent.id));
    let all = open.filter_map(|view| {
        let machine = cluster.plan.machine_of(&view.info.hostname)?;
        let free = view.free.allocatable_to(role);
        Some(FreeFor {
            machine,
            free: offered::free(&free, &cluster.plan.machines[machine]),
            room: frameworks::Room::new(&free),
        })
    });
    let mut all: Vec<FreeFor> = all.collect();
    all.sort_unstable_by_key(|one| one.machine);
    all
}

fn lack_name(lacks: Lacks) -> &'static str {
    match lacks {
        Lacks::Cpu => "cpus",
        Lacks::Memory => "mem",
        Lacks::Disk => "disk",
        Lacks::Ports => "ports",
        Lacks::Gpu => "gpus",
        Lacks::Model => "gpu model",
    }
}

/// Role, application, shape, and the message if the launch was rejected or failed.
type Kind = (Arc<str>, Arc<str>, Shape, Option<String>);

/// The waiting tasks, grouped by role, application, shape and message.
pub(super) fn waiting(cluster: &Cluster) -> Vec<Waiting> {
    let plan = &cluster.plan;
    let mut frees: BTreeMap<Arc<str>, Vec<FreeFor>> = BTreeMap::new();
    let mut all: BTreeMap<Kind, Waiting> = BTreeMap::new();
    for (logic, framework) in cluster.instances().zip(&plan.frameworks) {
        let mut seen = BTreeSet::new();
        for (unit, standing) in logic.units() {
            let refused = match standing {
                Standing::Waiting => None,
                Standing::Refused(why) => Some(why.clone()),
                Standing::ToCome | Standing::Ended | Standing::Launched { .. } => continue,
            };
            let unit = &plan.units[*unit];
            let key = (
                unit.role.clone(),
                unit.application.clone(),
                unit.shape,
                refused,
            );
            if !seen.insert(key.clone()) {
                all.get_mut(&key).expect("seen before").tasks += 1;
                continue;
            }
            let role = Role::new(&framework.role).expect("a framework subscribed in it");
            let free = frees.entry(unit.role.clone());
            let free = free.or_insert_with(|| free_for(cluster, &role));
            let mut waiting = Waiting::new(unit, key.3.clone());
            for one in free.iter() {
                match logic.misfit(unit, one.machine, (&one.free, &one.room)) {
                    Some(Misfit::Lacks(lacks)) => {
                        *waiting.short_on.entry(lack_name(lacks)).or_insert(0) += 1;
                    }
                    Some(Misfit::Constraint(constraint)) => {
                        let constraint = constraint.to_string();
                        *waiting.forbidden_on.entry(constraint).or_insert(0) += 1;
                    }
                    None => waiting.kept_from_it_on += 1,
                }
            }
            if waiting.kept_from_it_on > 0 {
                waiting.kept_because = kept_because(cluster, &role, &unit.amounts.quantities());
            }
            all.insert(key, waiting);
        }
    }
    all.into_values().collect()
}

/// Why the master does not offer free resources to a role: a limit of this role, or guarantees of
/// other roles.
fn kept_because(cluster: &Cluster, role: &Role, asked: &Quantities) -> Option<String> {
    let top = role.top();
    let roles = cluster.leading().roles();
    let own = roles.iter().find(|one| one.role == top);
    let mut free = Quantities::ZERO;
    for agent in cluster.leading().snapshot_of_agents().agents {
        free.add(&agent.free.allocatable_to(&Role::any()).quantities());
    }
    for resource in SHARED {
        let name = resource.name();
        let asked = asked.milli(name);
        let consumed = own.map_or(0, |own| own.consumed.milli(name));
        let limit = own.and_then(|own| own.quota.limits.milli(name));
        if let Some(limit) = limit.filter(|limit| limit - consumed < asked) {
            let limit = resource.shown(offered::amount(resource, limit));
            return Some(format!(
                "role {top} would exceed its limit of {limit} {name}"
            ));
        }
        let unmet = roles.iter().map(|one| {
            let unmet = one.quota.guarantees.milli(name) - one.consumed.milli(name);
            (&one.role, unmet.max(0))
        });
        let others = unmet.filter(|(role, unmet)| **role != top && *unmet > 0);
        let kept: i64 = others.clone().map(|(_, unmet)| unmet).sum();
        if kept > 0 && free.milli(name) - kept < asked {
            let others: Vec<&str> = others.map(|(role, _)| role.as_str()).collect();
            return Some(format!(
                "the free {name} are kept for what is guaranteed to {}",
                others.join(" and ")
            ));
        }
    }
    None
}

fn machines(count: usize) -> String {
    match count {
        1 => "1 machine".to_owned(),
        count => format!("{count} machines"),
    }
}

impl Waiting {
    fn new(unit: &Unit, refused: Option<String>) -> Waiting {
        Waiting {
            role: unit.role.to_string(),
            application: unit.application.to_string(),
            tasks: 1,
            shape: shape_in_words(&unit.shape),
            asks: unit.shape,
            short_on: BTreeMap::new(),
            forbidden_on: BTreeMap::new(),
            kept_from_it_on: 0,
            kept_because: None,
            refused,
        }
    }

    /// The application, or the role of tasks without one.
    #[must_use]
    pub fn name(&self) -> &str {
        match self.application.as_str() {
            "" => &self.role,
            application => application,
        }
    }

    /// A sentence such as `14 tasks of role web wait (2 cpus, 1 GiB each): mem is short on 40
    /// machines`.
    #[must_use]
    pub fn words(&self) -> String {
        let (tasks, verb) = match self.tasks {
            1 => ("1 task".to_owned(), "waits"),
            tasks => (format!("{tasks} tasks"), "wait"),
        };
        let of = match self.application.as_str() {
            "" => format!("of role {}", self.role),
            name => format!("of '{name}' in role {}", self.role),
        };
        let reasons = match &self.refused {
            Some(why) => format!("the master refused: {why}"),
            None => self.reasons().join("; "),
        };
        format!("{tasks} {of} {verb} ({} each): {reasons}", self.shape)
    }

    fn reasons(&self) -> Vec<String> {
        let short = self.short_on.iter();
        let mut reasons: Vec<String> = short
            .map(|(name, on)| match *name {
                "gpu model" => format!("{} have another GPU model", machines(*on)),
                name => format!("{name} is short on {}", machines(*on)),
            })
            .collect();
        // If constraints forbid all machines, tell the user that more resources alone do not help.
        let is_all = reasons.is_empty() && self.kept_from_it_on == 0;
        let forbidden = self.forbidden_on.iter();
        reasons.extend(forbidden.map(|(what, on)| match is_all {
            true => format!(
                "{what} forbids {}, however much is free there",
                machines(*on)
            ),
            false => format!("{what} forbids {}", machines(*on)),
        }));
        if self.kept_from_it_on > 0 {
            let why = self.kept_because.as_deref();
            reasons.push(format!(
                "it would fit on {}, but {}",
                machines(self.kept_from_it_on),
                why.unwrap_or("the master has not offered them")
            ));
        }
        if reasons.is_empty() {
            reasons.push("no machine is left".to_owned());
        }
        reasons
    }
}
