//! The state that a scheduler driver stores about its framework, and the conversion of the master's
//! events to callbacks.

use super::{Settings, calls};
use crate::driver::{Argument, Callback, Driver};
use crate::{say, timestamp, variable};
use nix::unistd::{Uid, User};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use tepui_mesos_v1::protobuf::encode;
use tepui_mesos_v1::v1::framework_info::capability::Type as Capability;
use tepui_mesos_v1::v1::scheduler::event::Subscribed;
use tepui_mesos_v1::v1::scheduler::{Call, Event, OfferConstraints, call};
use tepui_mesos_v1::v1::task_status::{Reason, Source};
use tepui_mesos_v1::v1::{
    AgentId, FrameworkInfo, OfferId, TaskId, TaskInfo, TaskState, TaskStatus,
};

/// The maximum number of launched tasks that the driver remembers while it waits for their first
/// status updates.
const LAUNCHES_MAX: usize = 100_000;

pub struct Framework {
    info: FrameworkInfo,
    suppressed: BTreeSet<String>,
    constraints: Option<OfferConstraints>,
    /// Whether `info`, `suppressed` or `constraints` has changed since the last subscription was
    /// built.
    has_changed: bool,
    acknowledges: bool,
    has_registered: bool,
    has_aborted: bool,
    /// The ids of the offers that the scheduler holds. The master bounds their number.
    offers: BTreeSet<Option<String>>,
    /// The agents of launched tasks for which no update has arrived yet.
    launches: BTreeMap<Option<String>, Option<AgentId>>,
}

impl Framework {
    pub(crate) fn new(settings: Settings) -> Result<Framework, String> {
        let mut info = completed(settings.info)?;
        // Treat an empty framework id as missing. Some schedulers store an empty id until the
        // master has assigned one.
        info.id = info.id.filter(|id| id.value.as_deref() != Some(""));
        Ok(Framework {
            info,
            suppressed: settings.suppressed.into_iter().collect(),
            constraints: None,
            has_changed: false,
            acknowledges: settings.acknowledges,
            has_registered: false,
            has_aborted: false,
            offers: BTreeSet::new(),
            launches: BTreeMap::new(),
        })
    }

    fn can(&self, capability: Capability) -> bool {
        let mut all = self.info.capabilities.iter();
        all.any(|one| one.r#type == Some(capability))
    }

    /// Builds and encodes the `SUBSCRIBE` call from the framework's current settings.
    pub fn subscription(&mut self) -> Vec<u8> {
        self.has_changed = false;
        encode(&Call {
            framework_id: self.info.id.clone(),
            subscribe: Some(Box::new(call::Subscribe {
                framework_info: Some(self.info.clone()),
                suppressed_roles: self.suppressed.iter().cloned().collect(),
                offer_constraints: self.constraints.clone(),
            })),
            ..calls::of(call::Type::Subscribe)
        })
    }

    /// Notifies the scheduler of the subscription. Returns the calls that must be sent first.
    pub fn subscribed(&mut self, subscribed: Subscribed, driver: &Driver) -> Vec<Call> {
        self.info.id = subscribed.framework_id;
        let id = Argument::of("FrameworkID", self.info.id.as_ref());
        let master = Argument::of("MasterInfo", subscribed.master_info.as_ref());
        driver.call_back(match std::mem::replace(&mut self.has_registered, true) {
            true => Callback::new("reregistered", vec![master]),
            false => Callback::new("registered", vec![id, master]),
        });
        let mut first = Vec::new();
        if self.has_changed {
            let info = self.info.clone();
            let suppressed = self.suppressed.iter().cloned();
            first.push(calls::update(
                info,
                suppressed.collect(),
                self.constraints.clone(),
            ));
        }
        // Reconcile the launched tasks that have had no update. A launch may have been lost with
        // the previous leader, and Spark would wait for it forever.
        let unheard = self.launches.iter().map(|(id, agent_id)| TaskStatus {
            task_id: Some(TaskId { value: id.clone() }),
            agent_id: agent_id.clone(),
            ..TaskStatus::default()
        });
        first.extend((!self.launches.is_empty()).then(|| calls::reconcile(unheard.collect())));
        first
    }

    pub fn lost(&mut self, driver: &Driver) {
        self.offers.clear();
        driver.call_back(Callback::new("disconnected", Vec::new()));
    }

    /// Records the parts of a call that the next subscription must repeat.
    pub(crate) fn note(&mut self, call: &Call) -> Result<(), String> {
        if let Some(update) = &call.update_framework {
            let info = update.framework_info.clone().unwrap_or_default();
            if self.info.id.is_none() || info.id != self.info.id {
                return Err("updateFramework needs the id that the driver has registered".into());
            }
            self.info = completed(info)?;
            self.suppressed = update.suppressed_roles.iter().cloned().collect();
            self.constraints.clone_from(&update.offer_constraints);
        } else if let Some(suppress) = &call.suppress {
            self.suppressed.extend(self.roles_among(&suppress.roles));
        } else if let Some(revive) = &call.revive {
            self.suppressed = &self.suppressed - &self.roles_among(&revive.roles);
        } else {
            return Ok(());
        }
        self.has_changed = true;
        Ok(())
    }

    /// Those of the `named` roles that the framework has, or all of its roles if `named` is empty.
    /// Other roles are dropped, because they would make a master refuse the next subscription.
    fn roles_among(&self, named: &[String]) -> BTreeSet<String> {
        let own = match self.can(Capability::MultiRole) {
            true => self.info.roles.clone(),
            false => vec![self.info.role.clone().unwrap_or_else(|| "*".into())],
        };
        let is_named = |role: &String| named.is_empty() || named.contains(role);
        own.into_iter().filter(is_named).collect()
    }

    /// Fills in the remaining fields of a call just before it is sent to the master.
    pub fn sending(&mut self, call: &mut Call) {
        call.framework_id.clone_from(&self.info.id);
        if let Some(update) = &mut call.update_framework {
            update.framework_info = Some(self.info.clone());
        }
        let accepted = call.accept.iter().flat_map(|accept| &accept.offer_ids);
        for id in accepted.chain(call.decline.iter().flat_map(|decline| &decline.offer_ids)) {
            self.offers.remove(&id.value);
        }
        for task in calls::tasks(call).take(LAUNCHES_MAX - self.launches.len()) {
            self.launches.insert(task_id(task), task.agent_id.clone());
        }
    }

    /// Reports a status update for each task in a call that cannot be sent, as libmesos does.
    pub fn unsent(&mut self, call: &Call, driver: &Driver) {
        let state = match self.can(Capability::PartitionAware) {
            true => TaskState::Dropped,
            false => TaskState::Lost,
        };
        for task in calls::tasks(call) {
            let why = "Master disconnected";
            driver.call_back(self.ended(task, state, Reason::MasterDisconnected, why));
        }
    }

    /// The status updates for the tasks in a call that the master rejected as invalid.
    pub fn refused(&mut self, call: &Call, why: &str) -> Vec<Callback> {
        let ended = |task| self.ended(task, TaskState::Error, Reason::TaskInvalid, why);
        calls::tasks(call).map(ended).collect()
    }

    fn ended(&mut self, task: &TaskInfo, state: TaskState, reason: Reason, why: &str) -> Callback {
        self.launches.remove(&task_id(task));
        let status = TaskStatus {
            task_id: task.task_id.clone(),
            agent_id: task.agent_id.clone(),
            state: Some(state),
            source: Some(Source::Master),
            reason: Some(reason),
            message: Some(why.to_owned()),
            timestamp: timestamp(),
            ..TaskStatus::default()
        };
        Callback::new(
            "statusUpdate",
            vec![Argument::of("TaskStatus", Some(&status))],
        )
    }

    /// The calls that emulate libmesos' deactivation of a framework, which the HTTP API lacks.
    pub fn abort(&mut self) -> Vec<Call> {
        self.has_aborted = true;
        let suppress = calls::suppress(Vec::new());
        [suppress].into_iter().chain(self.unwanted()).collect()
    }

    /// If the driver was aborted, returns a call that declines all outstanding offers. `None` if it
    /// was not aborted or has no offers.
    pub fn unwanted(&mut self) -> Option<Call> {
        if !self.has_aborted || self.offers.is_empty() {
            return None;
        }
        let ids = take(&mut self.offers)
            .into_iter()
            .map(|value| OfferId { value });
        Some(calls::decline(ids.collect(), None))
    }

    /// The callback for an event. The Java interface has none for heartbeats and inverse offers.
    pub fn event(&mut self, event: Event) -> Option<Callback> {
        let ids = |executor_id: Option<_>, agent_id: Option<_>, last| {
            let executor = Argument::of("ExecutorID", executor_id.as_ref());
            vec![executor, Argument::of("SlaveID", agent_id.as_ref()), last]
        };
        Some(
            if let Some(all) = event.offers.filter(|all| !all.offers.is_empty()) {
                let ids = all.offers.iter().flat_map(|offer| &offer.id);
                self.offers.extend(ids.map(|id| id.value.clone()));
                let offers = Argument::List("Offer", all.offers.iter().map(encode).collect());
                Callback::new("resourceOffers", vec![offers])
            } else if let Some(id) = event.rescind.and_then(|rescind| rescind.offer_id) {
                self.offers.remove(&id.value);
                Callback::new("offerRescinded", vec![Argument::of("OfferID", Some(&id))])
            } else if let Some(status) = event.update.and_then(|update| update.status) {
                self.update(&status)
            } else if let Some(message) = event.message {
                let data = Argument::Bytes(message.data.unwrap_or_default());
                Callback::new(
                    "frameworkMessage",
                    ids(message.executor_id, message.agent_id, data),
                )
            } else {
                let failure = event.failure?;
                let status = Argument::Number(failure.status.unwrap_or(-1));
                match (failure.executor_id, Some(failure.agent_id?)) {
                    (None, agent) => {
                        Callback::new("slaveLost", vec![Argument::of("SlaveID", agent.as_ref())])
                    }
                    (executor, agent) => {
                        Callback::new("executorLost", ids(executor, agent, status))
                    }
                }
            },
        )
    }

    fn update(&mut self, status: &TaskStatus) -> Callback {
        let id = status.task_id.clone().and_then(|id| id.value);
        let is_first = self.launches.remove(&id).is_some();
        // Log the reason, because Spark and others log only the state, and retry forever.
        let is_refused = matches!(status.state, Some(TaskState::Error))
            || status.reason == Some(Reason::ContainerLaunchFailed)
            || (is_first && status.state == Some(TaskState::Failed));
        if is_refused && let (Some(id), Some(why)) = (id, &status.message) {
            say(&format!("task {id} has not started: {why}"));
        }
        let then = if self.acknowledges {
            calls::acknowledge(status)
        } else {
            None
        };
        Callback {
            then: then.as_ref().map(encode),
            ..Callback::new(
                "statusUpdate",
                vec![Argument::of("TaskStatus", Some(status))],
            )
        }
    }
}

fn task_id(task: &TaskInfo) -> Option<String> {
    task.task_id.clone()?.value
}

/// Fills in the user and the host's name if they are empty, as libmesos does.
fn completed(mut info: FrameworkInfo) -> Result<FrameworkInfo, String> {
    if info.user.as_deref().is_none_or(str::is_empty) {
        let own = User::from_uid(Uid::current()).ok().flatten();
        // Fall back to `$USER`, because in a container the process's uid often has no entry in the
        // user database.
        let name = own.map(|user| user.name).or_else(|| variable("USER"));
        info.user = Some(name.ok_or("this process' user has no name: set FrameworkInfo.user")?);
    }
    if info.hostname.as_deref().is_none_or(str::is_empty) {
        info.hostname = tepui_http::server::host_name();
    }
    Ok(info)
}
