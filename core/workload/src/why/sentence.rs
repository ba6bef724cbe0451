//! Summarises the last offers of all agents in one sentence.

use super::{Reason, Reasons};
use crate::Needs;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::placement::{Amounts, Capacity, Dimension};
use tepui_core::resources::Scalar;
use tepui_core::words::counted;

/// A summary of why the most recent offers of the agents did not fit the waiting work.
pub(crate) struct Findings<'a> {
    needs: &'a Needs,
    is_subscribed: bool,
    /// Agents that have sent no offer since the work began to wait.
    silent: usize,
    offering: usize,
    suitable: usize,
    /// For each reason, the number of agents to which it applies. An agent may have several
    /// reasons.
    counts: [usize; Reason::ALL.len()],
    /// For each reason: the largest free amount of each resource among the agents to which the
    /// reason applies.
    most: [Amounts; Reason::ALL.len()],
    /// The first constraint that was violated.
    constraint: Option<String>,
    /// How many of the agents that count for [`Reason::UnfulfilledConstraint`] are ruled out
    /// because they are in another region than the masters.
    pub(crate) remote: usize,
}

impl<'a> Findings<'a> {
    pub(crate) fn new(needs: &'a Needs, is_subscribed: bool) -> Findings<'a> {
        Findings {
            needs,
            is_subscribed,
            silent: 0,
            offering: 0,
            suitable: 0,
            counts: Default::default(),
            most: Default::default(),
            constraint: None,
            remote: 0,
        }
    }

    pub(crate) fn add_silent(&mut self) {
        self.silent += 1;
    }

    pub(crate) fn add(
        &mut self,
        reasons: Reasons,
        free: &Capacity,
        constraint: impl Fn() -> Option<String>,
    ) {
        self.offering += 1;
        self.suitable += usize::from(reasons.is_empty());
        for reason in reasons.iter() {
            self.counts[reason as usize] += 1;
            let most = &mut self.most[reason as usize];
            for (dimension, amount) in Amounts::of_capacity(free).iter() {
                most[dimension] = most[dimension].max(amount);
            }
            if reason == Reason::UnfulfilledConstraint && self.constraint.is_none() {
                self.constraint = constraint();
            }
            // If the agent is ruled out anyway, do not also report its lack of resources.
            if reason < Reason::InsufficientCpus {
                break;
            }
        }
    }

    /// Explains to the user why the work is waiting. `unexamined` is the number of agents whose
    /// offers were not examined.
    pub(crate) fn sentence(&self, unexamined: usize) -> String {
        if !self.is_subscribed {
            return String::from("No offers come: the scheduler is not connected to a master.");
        }
        if self.offering == 0 {
            return String::from(
                "No offers come: there are no agents, or they are full, drained or short of disk \
                 space, or other frameworks hold their resources, or a quota or a reservation \
                 keeps them from this role.",
            );
        }
        if self.suitable > 0 {
            let agents = agents(self.suitable);
            return format!("There was capacity on {agents}, and the next offer is awaited.");
        }
        let applies = |reason: &Reason| self.counts[*reason as usize] > 0;
        let reasons = Reason::ALL.into_iter().filter(applies);
        let mut parts: Vec<String> = reasons.map(|reason| self.clause(reason)).collect();
        if self.silent > 0 {
            let agents = agents(self.silent);
            parts.push(format!(
                "no offer from {agents} (full, or held by other frameworks)"
            ));
        }
        if unexamined > 0 {
            parts.push(format!("{} not examined", agents(unexamined)));
        }
        format!("No offer fits: {}.", parts.join("; "))
    }

    fn constraint_clause(&self) -> String {
        let mut parts = Vec::new();
        let local = self.counts[Reason::UnfulfilledConstraint as usize] - self.remote;
        if local > 0 {
            let agents = agents(local);
            parts.push(match &self.constraint {
                Some(constraint) => format!("constraints such as {constraint} rule out {agents}"),
                None => format!("constraints rule out {agents}"),
            });
        }
        if self.remote > 0 {
            let agents = agents(self.remote);
            parts.push(format!(
                "another region on {agents} (only work with a constraint on @region runs there)"
            ));
        }
        parts.join("; ")
    }

    fn clause(&self, reason: Reason) -> String {
        let needs = self.needs;
        let agents = agents(self.counts[reason as usize]);
        let short = |what: &str, needed: Scalar, dimension: Dimension, unit: &str| {
            let most = dimension.shown(self.most[reason as usize][dimension]);
            format!("{what} on {agents} ({needed}{unit} needed, at most {most}{unit} free)")
        };
        match reason {
            Reason::UnfulfilledRole if !needs.volumes.is_empty() => format!(
                "nothing can be reserved on {agents} (persistent volumes need unreserved \
                 resources, and a scheduler with a role other than *)"
            ),
            Reason::UnfulfilledRole if needs.role.is_some() && needs.accepted_roles.is_empty() => {
                format!(
                    "resources of another role on {agents} (a quota or a reservation may keep them \
                 from this one)"
                )
            }
            Reason::UnfulfilledRole => format!("resources of another role on {agents}"),
            Reason::UnfulfilledConstraint => self.constraint_clause(),
            Reason::NoCorrespondingReservationFound => {
                format!("the instance's volume is not among the free resources of {agents}")
            }
            Reason::AgentMaintenance => format!("maintenance on {agents}"),
            Reason::InsufficientCpus => short("too few cpus", needs.cpus, Dimension::Cpu, ""),
            Reason::InsufficientMemory => {
                short("too little memory", needs.mem, Dimension::Memory, " MiB")
            }
            Reason::InsufficientDisk if !needs.volumes.is_empty() => {
                format!("no disk for the persistent volumes on {agents}")
            }
            Reason::InsufficientDisk => {
                short("too little disk", needs.disk, Dimension::Disk, " MiB")
            }
            Reason::InsufficientGpus => {
                let needed = Scalar::from_units(needs.gpus);
                short("too few GPUs", needed, Dimension::Gpu, "")
            }
            Reason::InsufficientPorts => {
                let fixed: Vec<String> = needs
                    .ports
                    .iter()
                    .filter(|port| **port != 0)
                    .map(ToString::to_string)
                    .collect();
                if fixed.is_empty() {
                    format!("too few ports on {agents}")
                } else {
                    format!("port {} is not offered by {agents}", fixed.join(" or "))
                }
            }
            Reason::DeclinedScarceResources => format!("scarce resources on {agents}"),
        }
    }
}

fn agents(count: usize) -> String {
    counted(&count, "agent")
}
