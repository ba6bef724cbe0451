//! What procedures need from the rest of the master.

use super::RunningProcedure;
use super::record::{HostRecord, HostStage};
use super::store::STORE_NAME;
use crate::elections::Elections;
use crate::leading::{Effect, Leading};
use crate::log;
use crate::registry::{Operation, Registry};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::directives::{EvacuationProgress, SchedulerReport};
use tepui_core::model::{AgentInfo, AgentMark, DrainInfo};
use tepui_core::outbox::Outbox;
use tepui_core::procedure::{Outcome, ProcedureId};
use tepui_core::time::Now;

/// The prefix of the names of job schedulers. They have no part in procedures.
const JOBS_PREFIX: &str = "cron/";

/// The prefix of the names of `tepui service`.
const APPS_PREFIX: &str = "service/";

/// The key prefix of the entry that an app scheduler stores for each app.
const APP_KEY_PREFIX: &str = "service:";

/// How many hosts one sentence names.
const NAMED_MAX: usize = 5;

/// The context of one review.
pub(super) struct Context<'a> {
    pub now: Now,
    pub registry: &'a Registry,
    pub log: &'a log::Node,
    pub elections: &'a Elections,
    pub leading: &'a mut Leading,
    pub fx: &'a mut Outbox<Effect>,
}

/// A replicated scheduler that may have apps.
#[derive(Clone, Copy)]
pub(super) struct Scheduler<'a> {
    pub name: &'a str,
    pub framework_id: &'a FrameworkId,
    /// See [`has_apps`].
    pub has_apps: bool,
    /// `None` unless its leading instance is connected.
    pub report: Option<&'a SchedulerReport>,
}

impl<'a> Scheduler<'a> {
    /// The progress with the current step of `record`.
    pub fn progress(self, record: &HostRecord) -> Option<&'a EvacuationProgress> {
        let mut all = self.report?.evacuations.iter();
        all.find(|one| one.id == record.procedure.id && one.step == record.step)
    }
}

fn may_have_apps(name: &str) -> bool {
    name != STORE_NAME && !name.starts_with(JOBS_PREFIX)
}

/// Whether `name` is an app scheduler, which can have any name in a simulation. Procedures do not
/// depend on a user's own scheduler, which may be down.
pub(super) fn has_apps(name: &str, registry: &Registry) -> bool {
    let stores_apps = || {
        let entries = registry.schedulers().get(name)?.entries();
        let (key, _) = entries.range(String::from(APP_KEY_PREFIX)..).next()?;
        Some(key.starts_with(APP_KEY_PREFIX))
    };
    name.starts_with(APPS_PREFIX) || (may_have_apps(name) && stores_apps() == Some(true))
}

impl<'a> Context<'a> {
    pub fn schedulers(&self) -> Vec<Scheduler<'a>> {
        let mut all = Vec::new();
        for (name, record) in self.registry.schedulers() {
            let framework_id = &record.term().framework_id;
            let has_ended = self.registry.frameworks().removed().contains(framework_id);
            if may_have_apps(name) && !has_ended {
                all.push(Scheduler {
                    name,
                    framework_id,
                    has_apps: has_apps(name, self.registry),
                    report: self.elections.report_of(name),
                });
            }
        }
        all
    }

    /// A scheduler's own procedure that uses one of the agents, with that agent.
    pub fn busy_agent(
        &self,
        is_wanted: &dyn Fn(&AgentId) -> bool,
    ) -> Option<&'a (AgentId, ProcedureId)> {
        let reports = self.schedulers().into_iter().filter_map(|one| one.report);
        let mut busy = reports.flat_map(|report| &report.busy_agents);
        busy.find(|(agent_id, _)| is_wanted(agent_id))
    }

    /// The description of an admitted or unreachable agent.
    pub fn info(&self, id: &AgentId) -> Option<&'a AgentInfo> {
        let unreachable = || Some(&self.registry.unreachable().get(id)?.admission);
        let admission = self.registry.admitted().get(id).or_else(unreachable)?;
        Some(&*admission.info)
    }

    pub fn is_admitted(&self, id: &AgentId) -> bool {
        self.registry.admitted().contains_key(id)
    }

    pub fn mark(&self, id: &AgentId) -> Option<AgentMark> {
        self.registry.operator().marks.get(id).copied()
    }

    pub fn drain(&self, id: &AgentId) -> Option<DrainInfo> {
        self.mark(id)?.drain
    }

    /// Whether the master would refuse to drain the agent, because of planned maintenance.
    pub fn has_maintenance(&self, id: &AgentId) -> bool {
        self.registry.admitted().get(id).is_some_and(|admission| {
            let info = &admission.info;
            let operator = self.registry.operator();
            operator.machine_of(&info.hostname, &info.ip).is_some()
        })
    }

    /// The name under which users know the agent's host, or else the agent's id.
    pub fn name(&self, id: &AgentId) -> String {
        let Some(info) = self.info(id) else {
            return id.to_string();
        };
        let hosts = &self.registry.access().hosts;
        let host = info.host.and_then(|host| hosts.get(&HostId(host)));
        if let Some(name) = host.and_then(|host| host.wanted_name()) {
            // The first comparison saves parsing the names of all hosts.
            let mut namesakes = hosts.values().filter(|host| {
                host.names.iter().any(|own| own == name)
                    && host.wanted_name() == Some(name)
                    && host.revoked.is_none()
            });
            if namesakes.nth(1).is_none() {
                return name.into();
            }
        }
        info.hostname.clone()
    }

    /// Stores a change of an agent, unless another one is in flight. The caller repeats this until
    /// the registry shows the change.
    pub fn change_agent(&mut self, operation: Operation) {
        self.leading.change_agent(self.now, operation, self.fx);
    }
}

/// Joins the first few names, and counts the rest.
pub(super) fn some_of(names: &[String]) -> String {
    let text = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}

/// The review of one procedure. A change of `record` may not be stored, so a review that changes
/// the stage must not act on the new one.
pub(super) struct Turn<'a, 'b> {
    pub record: HostRecord,
    /// How long the procedure has run.
    pub age: Duration,
    /// How long it has run under this leader.
    pub age_here: Duration,
    /// What the procedure waits for.
    pub why: Option<String>,
    pub cx: &'a mut Context<'b>,
}

impl<'a, 'b> Turn<'a, 'b> {
    pub fn new(running: &RunningProcedure, cx: &'a mut Context<'b>) -> Turn<'a, 'b> {
        Turn {
            record: running.record.clone(),
            age: running.age(cx.now),
            age_here: cx.now.mono.since(running.since),
            why: None,
            cx,
        }
    }

    /// How long the current stage has lasted.
    pub fn in_stage(&self) -> Duration {
        self.age.saturating_sub(self.record.stage_age)
    }

    pub fn is_overdue(&self) -> bool {
        self.age >= self.record.timeout()
    }

    pub fn enter(&mut self, stage: HostStage) {
        self.record.enter(stage, self.age);
    }

    pub fn note(&mut self, text: &str) {
        self.record.procedure.note(self.cx.now.wall, text);
    }

    pub fn finish(&mut self, outcome: Outcome, text: &str) {
        let at = self.cx.now.wall;
        self.record.procedure.finish(at, outcome, text);
    }

    /// Ends the procedure because `limit` has passed while it waited for `why`.
    pub fn time_out(&mut self, limit: Duration, why: &str, advice: &str) {
        let seconds = limit.as_millis().div_ceil(1000);
        let why = why.trim_end_matches('.');
        let text = format!("Timed out after {seconds}s. {why}. {advice}");
        self.finish(Outcome::TimedOut, &text);
    }

    /// Waits for `why`, or ends the procedure if its deadline has passed.
    pub fn wait(&mut self, why: String, advice: &str) {
        if self.is_overdue() {
            self.time_out(self.record.timeout(), &why, advice);
        }
        self.why = Some(why);
    }
}
