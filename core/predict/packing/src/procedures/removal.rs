//! The checks before a host is removed. They need no export, so that a lost host can be removed
//! whatever state the schedulers are in.

use super::DrainOutlook;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_capacity::impact::Masters;
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{DrainMethod, DrainOrder, RemovalOrder, RemovedHost};
use tepui_core::model::DrainConfig;

/// An agent of the host, unless it is marked gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostAgent {
    /// Its id.
    pub id: AgentId,
    /// Whether it answers, so that it can be drained.
    pub is_running: bool,
    /// Whether it has tasks, and its drain has not begun.
    pub has_tasks_to_move: bool,
    /// Whether its host has planned maintenance.
    pub has_maintenance: bool,
    /// The ids of its persistent volumes.
    pub volumes: Vec<String>,
}

/// Why a host is not removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The remaining masters, of which there may be none, would have no quorum.
    NoQuorum(Masters),
    /// A running agent has planned maintenance.
    Maintenance,
    /// A running agent has the volumes with these ids. [`Removal::force`] overrides this.
    Volumes(Vec<String>),
    /// Some replacements do not fit. [`Removal::force`] overrides this.
    NoCapacity,
    /// The app scheduler with this name is disconnected. [`Removal::force`] overrides this.
    AbsentScheduler(String),
}

/// A request to remove a host.
#[derive(Clone, Debug)]
pub struct Removal<'a> {
    /// See [`RemovalOrder::name`].
    pub name: &'a str,
    /// How the host is known.
    pub host: RemovedHost,
    /// Whether another host will replace it.
    pub is_replaced: bool,
    /// Its agents.
    pub agents: &'a [HostAgent],
    /// `None` unless the host runs a master.
    pub other_masters: Option<Masters>,
    /// Whether volumes may stay behind, and tasks may stop without a replacement.
    pub force: bool,
    /// How long the moves of tasks may take.
    pub timeout: Duration,
}

impl Removal<'_> {
    fn ids(&self, is_wanted: &dyn Fn(&HostAgent) -> bool) -> Vec<AgentId> {
        let wanted = self.agents.iter().filter(|agent| is_wanted(agent));
        wanted.map(|agent| agent.id.clone()).collect()
    }

    /// The agents whose [`DrainOutlook`] the decision needs.
    #[must_use]
    pub fn evacuated(&self) -> Vec<AgentId> {
        self.ids(&|agent| agent.is_running && agent.has_tasks_to_move)
    }

    /// Returns the order, and the obstacles that [`Removal::force`] has overridden. `outlook` is
    /// that of [`Removal::evacuated`].
    ///
    /// # Errors
    /// The first obstacle that is not overridden.
    pub fn decide(
        &self,
        outlook: &DrainOutlook,
    ) -> Result<(RemovalOrder, Vec<Obstacle>), Obstacle> {
        if let Some(others) = self.other_masters
            && others.left < others.quorum()
        {
            return Err(Obstacle::NoQuorum(others));
        }
        let mut overridden = Vec::new();
        for agent in self.agents.iter().filter(|agent| agent.is_running) {
            if agent.has_maintenance {
                return Err(Obstacle::Maintenance);
            }
            if !agent.volumes.is_empty() {
                overridden.push(Obstacle::Volumes(agent.volumes.clone()));
            }
        }
        let leaves_volumes = !overridden.is_empty();
        let mut method = DrainMethod::Immediate;
        if let Some(name) = &outlook.absent_scheduler {
            overridden.push(Obstacle::AbsentScheduler(name.clone()));
        } else if !outlook.without_capacity.is_empty() {
            overridden.push(Obstacle::NoCapacity);
        } else if !self.evacuated().is_empty() {
            let moves_timeout = self.timeout;
            method = DrainMethod::StartFirst { moves_timeout };
        }
        if !self.force && !overridden.is_empty() {
            return Err(overridden.remove(0));
        }
        let order = RemovalOrder {
            name: self.name.into(),
            is_replaced: self.is_replaced,
            host: self.host,
            drain: DrainOrder {
                agents: self.ids(&|agent| agent.is_running),
                method,
                config: DrainConfig::default(),
            },
            lost: self.ids(&|agent| !agent.is_running),
            leaves_volumes,
        };
        Ok((order, overridden))
    }
}
