//! Binds each agent to its host, so that a compromised host can act only for its own agents.

use super::super::Leading;
use super::super::notice::Notice;
use super::super::out::Out;
use super::pending::Returning;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use tepui_core::access::{HostId, Mode};
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId, Peer, TaskId};
use tepui_core::message::agent::ToAgent;
use tepui_core::model::{AgentInfo, TaskInfo};

impl Leading {
    /// Finds a live task that this leader launched on an agent of `host`, or on any agent if `host`
    /// is `None`. Tasks that agents reported do not count, because a compromised agent can invent
    /// them.
    #[must_use]
    pub fn launched_on_host(
        &self,
        host: Option<u64>,
        framework_id: &FrameworkId,
        task_id: &TaskId,
    ) -> Option<&Arc<TaskInfo>> {
        let framework = self.frameworks.find(framework_id)?;
        let task = &self.tasks[self.tasks.find(framework, task_id)?];
        let is_there = host.is_none() || self.agents[task.agent?].info.host == host;
        (task.is_launched && is_there && !task.state.is_terminal()).then_some(&task.info)
    }

    /// Finds the live task whose secrets a container may receive: the task with `task_id` or,
    /// without an id, any task of the executor. If `host` is given, the task must also pass
    /// [`Self::launched_on_host`]. The outer `None` means that the agent is not connected to this
    /// leader.
    #[must_use]
    pub fn task_of_container(
        &self,
        host: Option<u64>,
        agent_id: &AgentId,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        task_id: Option<&TaskId>,
    ) -> Option<Option<&Arc<TaskInfo>>> {
        let agent = self.agents.find(agent_id)?;
        self.agents[agent].peer?;
        let framework = self.frameworks.find(framework_id);
        let mut tasks = self
            .tasks
            .on_agent(agent)
            .iter()
            .map(|one| &self.tasks[*one]);
        let found = tasks.find(|task| {
            let own_id = &task.info.task_id;
            let is_live = !task.state.is_terminal();
            let is_meant = match task_id {
                Some(task_id) => own_id == task_id,
                None => task.executor_id() == Some(executor_id),
            };
            let is_launched = || self.launched_on_host(host, framework_id, own_id).is_some();
            (is_meant && is_live && Some(task.framework) == framework)
                && (host.is_none() || is_launched())
        });
        Some(found.map(|task| &task.info))
    }

    /// Checks that an agent's host may be part of the cluster: the host must not be revoked, and in
    /// a secure cluster the agent must have a host identity.
    pub(super) fn check_host(&self, info: &AgentInfo) -> Result<(), String> {
        match info.host.map(HostId) {
            Some(host) if self.access.is_revoked(host) => Err(format!(
                "host {host} was revoked: join it again with `tepui join`"
            )),
            None if self.access.mode == Mode::Secure => Err(String::from(
                "this cluster is secure: start the agent with --join_token",
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the agent `id`, which is registering again, belongs to the host from which it
    /// now connects.
    pub(super) fn check_returning(
        &self,
        id: &AgentId,
        returning: &mut Returning,
    ) -> Result<(), String> {
        let report = &returning.report;
        self.check_host(&report.info)?;
        let Some(known) = self.agents.info(id) else {
            return Ok(());
        };
        if report.info.host == known.host {
            return Ok(());
        }
        if report.info.host.is_none() {
            // The report names no host, because an agent may fall back to an unauthenticated
            // connection while the cluster is being secured. Keep the host that is already
            // recorded.
            let report = Arc::make_mut(&mut returning.report);
            Arc::make_mut(&mut report.info).host = known.host;
            return Ok(());
        }
        // An agent that is not bound to a host yet, or whose host was revoked, is bound to this
        // host. The nonce proves that it is the same agent, because only the agent's own work
        // directory contains it.
        let is_free = known
            .host
            .is_none_or(|host| self.access.is_revoked(HostId(host)));
        let nonce = self.agents.nonce(id);
        let is_proved = returning.tell_id || nonce.is_some() && nonce == report.nonce;
        if is_free && (is_proved || self.access.mode < Mode::Secure) {
            return Ok(());
        }
        Err(format!(
            "agent {id} belongs to another host. If that host has joined again with a new \
             identity, revoke its previous identity"
        ))
    }

    /// Refuses a registration, and sends the reason.
    pub(super) fn deny_agent(
        &mut self,
        peer: Option<Peer>,
        info: &AgentInfo,
        why: &str,
        out: &mut Out<'_>,
    ) {
        out.notice(Notice::denied(&name(info), "register_agents", why));
        if let Some(peer) = peer {
            let message = ToAgent::Refused {
                why: why.into(),
                is_duplicate: false,
            };
            out.send_to_agent(peer, message);
            self.refuse_agent(peer, info.id.clone(), why, out);
        }
    }

    /// Records that a registered agent reported something that belongs to another agent.
    pub(in super::super) fn deny_report(&self, agent: AgentIndex, what: &str, out: &mut Out<'_>) {
        let info = &self.agents[agent].info;
        out.notice(Notice::denied(&name(info), "report", what));
    }
}

fn name(info: &AgentInfo) -> String {
    match info.host {
        Some(host) => format!("host {}", HostId(host)),
        None => String::from("an agent without a certificate"),
    }
}
