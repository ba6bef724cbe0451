//! Finds out which tasks of a simulated cluster wait, and why.
//!
//! A task waits either because its framework declines all offers, or because the master does not
//! offer the free resources. In the first case, the reason comes from the same checks that the
//! framework applies to offers. In the second case, the reason is a quota.

use super::cluster::{Cluster, amount};
use super::offers::Offer;
use serde::Serialize;
use std::collections::BTreeMap;
use tepui_core::allocator::AgentIndex;
use tepui_core::placement::{Amounts, Lacks, on_machine};
use tepui_core::resources::Role;
use tepui_core::words::{by_number, counted};
use tepui_plan::cluster::{Constraint, offered, shape_in_words};
use tepui_plan::lists::{tally, total};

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
    /// For each resource, the number of machines that do not have enough of it free for one of
    /// these tasks.
    pub short_on: BTreeMap<&'static str, usize>,
    /// For each constraint, the number of machines that it rules out for these tasks.
    pub forbidden_on: BTreeMap<String, usize>,
    /// The number of machines on which a task would fit, but which the master does not offer to the
    /// role.
    pub kept_from_it_on: usize,
    /// Why the master does not offer the machines counted in `kept_from_it_on` to the role: the
    /// role's quota limit, or the guarantees of other roles.
    pub kept_because: Option<String>,
    /// Always `null`, and kept for JSON compatibility: only tasks that fit are launched.
    pub refused: (),
}

/// The machines that can be offered, with their free resources for one role.
pub(super) fn free_for(cluster: &Cluster, role: &Role) -> Vec<Offer> {
    let machines = &cluster.plan.empty.machines;
    let open = (0..machines.len()).filter(|one| !machines[*one].closed);
    let all = open.filter_map(|machine| {
        let free = cluster.allocator.free(AgentIndex::nth(machine))?;
        Some(Offer::new(machine, &free.allocatable_to(role), machines))
    });
    all.collect()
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

/// The waiting tasks, grouped by role, application and shape.
pub(super) fn waiting(cluster: &Cluster) -> Vec<Waiting> {
    let plan = &cluster.plan;
    let mut all = Vec::new();
    let counts = tally(cluster.waiting.iter().flatten().map(|unit| {
        let number = plan.units[*unit].request;
        let request = &plan.requests[number];
        (request.application, request.demand.shape, number)
    }));
    // Applications are sorted by role, so only the offers of one role are needed at a time.
    let mut last = None;
    let mut offers = Vec::new();
    let mut unreserved = None;
    for ((_, shape, number), tasks) in counts {
        let request = &plan.requests[number];
        let mut kept = 0;
        let role = &plan.frameworks[request.framework];
        if last.replace(role) != Some(role) {
            offers = free_for(cluster, role);
        }
        let spread = cluster.rules.spread(&cluster.tenants[number]);
        let mut short = Vec::<(Lacks, _)>::new();
        let mut forbidden = Vec::<(&Constraint, _)>::new();
        for offer in &offers {
            match spread.and_then(|spread| spread.forbids(offer.machine)) {
                Some(constraint) => count(&mut forbidden, constraint),
                None if offer.fits(&shape) => kept += 1,
                None => count(&mut short, on_machine(&offer.free, &shape).1),
            }
        }
        let because = (kept > 0).then(|| {
            let free = unreserved.get_or_insert_with(|| unreserved_free(cluster));
            kept_because(cluster, &role.top(), &Amounts::of_shape(&shape), free)
        });
        all.push(Waiting {
            role: role.to_string(),
            application: request.demand.application.to_string(),
            tasks,
            shape: shape_in_words(&shape),
            short_on: short
                .iter()
                .map(|(one, on)| (lack_name(*one), *on))
                .collect(),
            forbidden_on: forbidden
                .iter()
                .map(|(one, on)| (one.to_string(), *on))
                .collect(),
            kept_from_it_on: kept,
            kept_because: because.flatten(),
            refused: (),
        });
    }
    all
}

/// Increments the count of `reason` in a short list. Counting the reasons as values avoids
/// formatting a string for each machine.
fn count<T: PartialEq>(counts: &mut Vec<(T, usize)>, reason: T) {
    match counts.iter_mut().find(|(known, _)| *known == reason) {
        Some((_, count)) => *count += 1,
        None => counts.push((reason, 1)),
    }
}

fn unreserved_free(cluster: &Cluster) -> Amounts {
    let offers = free_for(cluster, &Role::any());
    total(offers.iter().map(|one| Amounts::of_free(&one.free)))
}

/// Why the master does not offer free resources to a top-level role: a limit of this role, or
/// guarantees of other roles.
fn kept_because(cluster: &Cluster, top: &Role, asked: &Amounts, free: &Amounts) -> Option<String> {
    let roles = &cluster.roles.0;
    for resource in offered::SCALARS {
        let consumed = |role: &Role| amount(&cluster.allocator.consumed(role), resource);
        let limit = roles
            .get(top.as_str())
            .and_then(|own| own.limits.get(&resource));
        if let Some(limit) = limit.filter(|limit| **limit - consumed(top) < asked[resource]) {
            let limit = resource.shown(*limit);
            return Some(format!(
                "role {top} would exceed its limit of {limit} {resource}"
            ));
        }
        let others = roles.iter().filter_map(|(name, settings)| {
            let unmet = settings.guarantees.get(&resource)? - consumed(&Role::new(name).ok()?);
            (unmet > 0 && **name != *top.as_str()).then_some((&**name, unmet))
        });
        let (others, unmet): (Vec<&str>, Vec<i64>) = others.unzip();
        if !others.is_empty() && free[resource] - unmet.iter().sum::<i64>() < asked[resource] {
            return Some(format!(
                "the free {resource} are kept for what is guaranteed to {}",
                others.join(" and ")
            ));
        }
    }
    None
}

fn machines(count: usize) -> String {
    counted(&count, "machine")
}

impl Waiting {
    /// The name of the application, or the name of the role if the tasks have no application.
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
        let tasks = counted(&self.tasks, "task");
        let verb = by_number(&self.tasks, "waits", "wait");
        let of = match self.application.as_str() {
            "" => format!("of role {}", self.role),
            name => format!("of '{name}' in role {}", self.role),
        };
        let reasons = self.reasons().join("; ");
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
