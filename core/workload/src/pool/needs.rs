//! The types that describe what tasks request from the offer pool, and the placements that the pool
//! returns.

use crate::{Agent, Condition, Constraint, DiskKind, PersistentVolume, Reason, TaskAmounts};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::FrameworkId;
use tepui_core::placement::{Shape, WHOLE_GPU_MILLI};
use tepui_core::resources::{Quantities, Resources, Role, Scalar};

/// The resources that one task needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Needs {
    /// The number of CPUs.
    pub cpus: Scalar,
    /// The memory, in MiB.
    pub mem: Scalar,
    /// The space for the sandbox, in MiB.
    pub disk: Scalar,
    /// Whole GPUs.
    pub gpus: u32,
    /// The host ports that the task needs. An entry of 0 requests any free port.
    pub ports: Vec<u16>,
    /// Persistent volumes, with their paths in the sandbox. See [`crate::Pool::reserve`].
    pub volumes: Vec<(String, PersistentVolume)>,
    /// Only offers to this role are used. `None` allows all roles of the framework.
    pub role: Option<Role>,
    /// Only resources that are reserved for these roles are used, and `*` stands for unreserved
    /// ones. An empty list allows all.
    pub accepted_roles: Vec<Role>,
    /// Constraints on the directory of a volume's disk, each with the path of its volume.
    #[serde(default)]
    pub disk_constraints: Vec<(String, Constraint)>,
    /// Whether the task may use revocable resources where the ordinary ones are too few. It is then
    /// stopped when their owners need them. Tasks with volumes never use them.
    #[serde(default)]
    pub accepts_revocable: bool,
}

impl Needs {
    /// The constraints on the disk of the volume with this path.
    pub(super) fn disk_conditions(&self, path: &str) -> Vec<Condition> {
        let own = self.disk_constraints.iter().filter(|(of, _)| of == path);
        let compiled = own.map(|(_, one)| Condition::of(one).unwrap_or(Condition::Never));
        compiled.collect()
    }

    pub(super) fn fixed_ports(&self) -> impl Iterator<Item = u16> {
        self.ports.iter().copied().filter(|port| *port != 0)
    }

    pub(super) fn amounts(&self) -> TaskAmounts {
        TaskAmounts {
            cpus: self.cpus,
            mem: self.mem,
            disk: self.disk,
            gpus: self.gpus,
        }
    }

    /// Whether the task cannot use the resources that are reserved for `role`.
    pub(super) fn is_unreserved_only(&self, role: &Role) -> bool {
        let is_restricted = !self.accepted_roles.is_empty() && !self.accepted_roles.contains(role);
        is_restricted || !self.volumes.is_empty()
    }

    /// The amounts that a claim for one task asks for, with its new volumes. `None` if held or
    /// preempted capacity would not let the task start: it accepts only reserved resources, or a
    /// volume needs a particular disk.
    #[must_use]
    pub fn claimed_amounts(&self) -> Option<Quantities> {
        let roles = &self.accepted_roles;
        if !roles.is_empty() && !roles.iter().any(Role::is_any) && self.volumes.is_empty() {
            return None;
        }
        let mut amounts = self.amounts();
        for (path, volume) in &self.volumes {
            let has_constraint = self.disk_constraints.iter().any(|(of, _)| of == path);
            if volume.disk != DiskKind::Root || has_constraint {
                return None;
            }
            let size = Scalar::from_units(u32::try_from(volume.size_mib).ok()?);
            amounts.disk = amounts.disk.checked_add(size)?;
        }
        Some(amounts.plain()?.quantities())
    }

    /// The needed amounts without the volumes, rounded up.
    #[must_use]
    pub fn shape(&self) -> Shape {
        let whole = |amount: Scalar| (amount.milli() + 999) / 1000;
        Shape {
            cpu_milli: self.cpus.milli(),
            memory_mib: whole(self.mem),
            disk_mib: whole(self.disk),
            ports: self.ports.len() as i64,
            gpus: self.gpus,
            gpu_milli: if self.gpus > 0 { WHOLE_GPU_MILLI } else { 0 },
            ..Shape::default()
        }
    }
}

/// A number of equal tasks to place.
#[derive(Clone, Copy)]
pub struct Demand<'a> {
    /// What each task needs.
    pub needs: &'a Needs,
    /// How many tasks are missing.
    pub count: usize,
    /// Returns a reason for each agent that must not be used, such as one that is being drained.
    pub exclude: &'a dyn Fn(&Agent) -> Option<Reason>,
    /// The name of the work's claim, if it makes one.
    pub claim: Option<&'a str>,
}

impl<'a> Demand<'a> {
    /// A demand that excludes no agent.
    #[must_use]
    pub fn new(needs: &'a Needs, count: usize) -> Demand<'a> {
        Demand {
            needs,
            count,
            exclude: &|_| None,
            claim: None,
        }
    }
}

/// The resources of one task, taken from the offers. It is valid until [`crate::Pool::settle`].
#[derive(Clone, Debug, PartialEq)]
pub struct Placement {
    /// The chosen agent.
    pub agent: Arc<Agent>,
    /// The framework that received the offer.
    pub framework_id: FrameworkId,
    /// The role of the offer.
    pub role: Role,
    /// All resources of the task.
    pub resources: Resources,
    /// One port for each of [`Needs::ports`], in the same order.
    pub host_ports: Vec<u16>,
    /// The index of the agent's offers in the pool.
    pub(super) lot: usize,
}

impl Placement {
    /// Whether the task uses revocable resources.
    #[must_use]
    pub fn is_revocable(&self) -> bool {
        self.resources.iter().any(|item| item.kind.revocable)
    }
}
