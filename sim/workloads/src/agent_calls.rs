//! What the driver of the app scheduler does for procedures and backups, with simulated agents.
//! [`AgentJobs`] decides. The users of this module only say how the agents answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentCall, AgentError, AgentJobs, AgentReport, AgentRequest, AgentResponse, JobEffect,
    Presence, Request, UnusedResources,
};
use tepui_core::ids::AgentId;
use tepui_core::resources::Resources;
use tepui_core::time::Time;
use tepui_core_master::leading::Leading;
use tepui_workload::Agent;

/// The simulated agents, as the scheduler's driver reaches them.
pub trait AgentIo {
    /// How long the agent works on a request.
    fn duration_of(&mut self, request: &AgentRequest) -> Duration;

    /// Ends a call whose time is over.
    ///
    /// # Errors
    /// If the agent fails, or does not respond.
    fn answer(&mut self, call: &AgentCall) -> Result<AgentResponse, AgentError>;
}

/// The calls of one leader. Create a new value for each term.
#[derive(Debug)]
pub struct AgentCalls {
    /// The term of the leader.
    pub term: u64,
    /// Pass it the leader's transfers and backup jobs.
    pub jobs: AgentJobs,
    /// The calls in progress, each with the time of its end.
    calls: Vec<(Duration, AgentCall)>,
}

impl AgentCalls {
    /// `scheduler` is the framework name that marks the scheduler's backups.
    #[must_use]
    pub fn new(term: u64, scheduler: &str) -> AgentCalls {
        AgentCalls {
            term,
            jobs: AgentJobs::new(scheduler),
            calls: Vec::new(),
        }
    }

    /// Starts the new calls, and ends those that are due. Returns the requests for the leader.
    pub fn advance(&mut self, now: Duration, io: &mut dyn AgentIo) -> Vec<Request> {
        let mut reports = Vec::new();
        loop {
            for effect in self.jobs.take_effects() {
                match effect {
                    JobEffect::Call(call) => {
                        let end = now + call.delay + io.duration_of(&call.request);
                        self.calls.push((end, *call));
                    }
                    JobEffect::Abort(id) => self.calls.retain(|(_, call)| call.id != id),
                    JobEffect::SaveState { .. } => {
                        unreachable!("no user names a place for backups")
                    }
                    JobEffect::Report(request) => reports.push(*request),
                }
            }
            let Some(index) = self.calls.iter().position(|(end, _)| *end <= now) else {
                return reports;
            };
            let (_, call) = self.calls.remove(index);
            let result = io.answer(&call);
            self.jobs.on_result(call.id, result, Time::ZERO + now);
        }
    }
}

/// What the leading master reports about its registered agents, for the start of a procedure.
#[must_use]
pub fn agent_reports(leading: &Leading) -> Vec<AgentReport> {
    let snapshot = leading.snapshot();
    let mut used: BTreeMap<&AgentId, Vec<&Resources>> = BTreeMap::new();
    let tasks = snapshot.frameworks.iter().flat_map(|one| &one.tasks);
    for task in tasks.filter(|task| task.occupies) {
        let on_agent = used.entry(&task.info.agent_id).or_default();
        on_agent.push(&task.info.resources);
    }
    let marks = &leading.operator_state().marks;
    let mut reports = Vec::new();
    for agent in &snapshot.agents {
        let mut used = used.remove(&agent.id).unwrap_or_default();
        used.extend(agent.executors.iter().map(|one| &one.resources));
        let unused = |name: &str| {
            let taken: i64 = used.iter().map(|one| one.scalar(name).milli()).sum();
            agent.total.scalar(name).milli() - taken
        };
        let (presence, state) = if !agent.connected {
            (Presence::Absent, "disconnected")
        } else if marks.contains_key(&agent.id) {
            (Presence::Inactive, "deactivated or drained")
        } else {
            (Presence::InUse, "in use")
        };
        reports.push(AgentReport {
            agent: Arc::new(Agent::of_info(&agent.id, &agent.info)),
            name: agent.info.hostname.clone(),
            presence,
            state: state.into(),
            unused: UnusedResources {
                cpus: unused("cpus"),
                mem: unused("mem"),
                disk: unused("disk"),
                gpus: unused("gpus"),
            },
        });
    }
    reports
}
