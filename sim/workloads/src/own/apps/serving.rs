//! Counts the app instances that are actually ready in the simulation, whether or not the scheduler
//! considers them ready.

use super::{AppScript, AppUsers, Context};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tepui_apps::{AppView, PathId, Restart, Services, Task};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::words::counted;
use tepui_sim::node::NodeIndex;
use tepui_sim::observe::Subject;
use tepui_sim::replicated::{Finding, Process};
use tepui_sim::units::show_duration;
use tepui_workload::Census;

/// The maximum number of apps in a failure message.
const APPS_SHOWN: usize = 3;

#[derive(Debug)]
struct Instance {
    app: PathId,
    host: NodeIndex,
    /// The period in which all of the instance's processes respond. Only a pod has more than one.
    healthy: Range<Duration>,
    /// How many of the instance's processes have not started yet. `running` counts those that are
    /// running.
    unstarted: usize,
    running: usize,
    is_placed: bool,
    is_stopping: bool,
    serves: bool,
}

/// The state of a `serving` assertion. Tracking starts when enough instances are ready for the
/// first time.
#[derive(Debug)]
struct Watched {
    /// When enough instances were first ready, and how many faults had started by then.
    since: (Duration, u64),
    fewest: usize,
    /// The first time at which too few instances were ready, and what happened then.
    broken: Option<(Duration, String)>,
}

impl Watched {
    /// The result of the assertion. With `needs_fault`, the assertion counts as tested only if a
    /// fault started after enough instances were ready.
    fn result(&self, cx: &Context<'_>, needs_fault: bool) -> (Option<Duration>, String) {
        let (fewest, (at, faults)) = (self.fewest, self.since);
        let since = show_duration(at);
        match &self.broken {
            Some((at, what)) => (Some(*at), format!("{what}; at worst {fewest}")),
            None if faults == 0 => (None, format!("never fewer than {fewest}")),
            None if needs_fault && faults == cx.faults() => {
                let advice = "begin the faults later, or use `placed`";
                let found = format!(
                    "enough instances are first ready at {since}, after the last fault began"
                );
                (Some(at), format!("{found}: {advice}"))
            }
            None => (None, format!("never fewer than {fewest} from {since} on")),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Serving {
    clients: Option<NodeIndex>,
    instances: BTreeMap<TaskId, Instance>,
    counts: BTreeMap<PathId, usize>,
    watched: BTreeMap<PathId, Watched>,
    /// The target instance count of each app as of the last response. It is used while there is no
    /// leader.
    defined: BTreeMap<PathId, usize>,
    /// The apps that had not converged at the start, each with the number of instances that were
    /// ready then.
    excused: BTreeMap<PathId, usize>,
    /// For each `every_agent` app, the agents that it already lacked at the start. If this is
    /// set, an app that waits for another agent has not converged.
    lacked: Option<BTreeMap<PathId, BTreeSet<AgentId>>>,
}

/// The agents that accepted tasks at the start, and on which an `every_agent` app has none.
fn lacking_agents(leader: &Services, view: &AppView, script: &AppScript) -> BTreeSet<AgentId> {
    let app = &view.definition.app;
    if !app.every_agent || app.instances == 0 {
        return BTreeSet::new();
    }
    let census = Census::new(&app.constraints);
    let covered = BTreeSet::from_iter(view.tasks.values().map(|task| &task.agent.id));
    let excluded = leader.excluded_agents(app);
    let lacking = script.open_agents.iter().filter(|agent| {
        !covered.contains(&agent.id) && !excluded.contains(&agent.id) && census.matches(agent)
    });
    lacking.map(|agent| agent.id.clone()).collect()
}

/// Whether an `every_agent` app is waiting for capacity on one of the `lacking` agents.
fn waits_for(cx: &Context<'_>, view: &AppView, lacking: &BTreeSet<AgentId>) -> bool {
    let Some((leader, now)) = cx.leader().zip(cx.leader_now()) else {
        return false;
    };
    if lacking.is_empty() || leader.queue_entry(now, &view.definition.app.id).is_none() {
        return false;
    }
    // The scheduler's queue also counts agents that an operator has drained or deactivated.
    let usable = cx.usable_agents();
    (lacking.iter()).any(|id| usable.contains_key(id) && !cx.is_deactivated(id))
}

fn wanted(view: &AppView) -> usize {
    let app = &view.definition.app;
    if !app.every_agent || app.instances == 0 {
        return view.needed_tasks();
    }
    let tasks = view.tasks.values();
    let reachable = tasks.filter(|task| task.unreachable_since.is_none());
    reachable.count().max(1)
}

/// Whether it is an outage if the app has no ready instance.
fn must_run(cx: &Context<'_>, id: &PathId) -> bool {
    let Some(leader) = cx.leader() else {
        return true;
    };
    let view = leader.app(id);
    view.is_some_and(|view| {
        wanted(&view) > 0 && view.definition.app.lifecycle.restart == Restart::Always
    })
}

/// What `tepui why` reports about an app, prefixed with a full stop.
fn why(cx: &Context<'_>, id: &PathId) -> String {
    let leader = cx.leader().zip(cx.leader_now());
    let Some((leader, now)) = leader else {
        return ". The scheduler has no leader.".into();
    };
    let why = leader.why(now, id);
    why.map_or(String::new(), |why| format!(". {why}"))
}

impl Serving {
    pub fn begin(&mut self, cx: &mut Context<'_>, script: &AppScript) {
        self.clients = script.clients_at.as_ref().and_then(|name| cx.node(name));
        for app in script.behave.keys() {
            cx.gauge(format!("serving {app}"), self.count(app));
        }
    }

    /// Exempts the apps that have not converged yet. Call this when a run from a snapshot is ready
    /// for its steps.
    pub fn excuse_unsettled(&mut self, cx: &Context<'_>, leader: &Services, script: &AppScript) {
        let mut lacked = BTreeMap::new();
        for view in leader.apps(&PathId::root()) {
            let id = &view.definition.app.id;
            let count = self.count(id);
            let lacking = lacking_agents(leader, &view, script);
            let waits = count < wanted(&view) || waits_for(cx, &view, &lacking);
            lacked.insert(id.clone(), lacking);
            if waits || view.deployment.is_some() {
                self.excused.insert(id.clone(), count.min(wanted(&view)));
            }
        }
        self.lacked = Some(lacked);
    }

    /// Apps that had not converged at the start of the run are exempt from converging. This removes
    /// that exemption for `app`. Call it when a step of the scenario changes the app.
    pub fn end_excuse(&mut self, app: &PathId) {
        self.excused.remove(app);
        if let Some(lacked) = &mut self.lacked {
            lacked.remove(app);
        }
    }

    fn lacks_further_agents(&self, cx: &Context<'_>, view: &AppView, script: &AppScript) -> bool {
        self.lacked
            .as_ref()
            .zip(cx.leader())
            .is_some_and(|(lacked, leader)| {
                let mut lacking = lacking_agents(leader, view, script);
                if let Some(before) = lacked.get(&view.definition.app.id) {
                    lacking.retain(|id| !before.contains(id));
                }
                waits_for(cx, view, &lacking)
            })
    }

    /// Records one process of an app's instance. `processes` is the total number of processes that
    /// this instance has.
    pub fn add(
        &mut self,
        process: &Process,
        app: &PathId,
        processes: usize,
        healthy: Range<Duration>,
        is_placed: bool,
    ) {
        let entry = self
            .instances
            .entry(Task::instance_of(&process.task.task_id));
        let one = entry.or_insert_with(|| Instance {
            app: app.clone(),
            host: process.host,
            healthy: healthy.clone(),
            unstarted: processes,
            running: 0,
            is_placed,
            is_stopping: false,
            serves: false,
        });
        one.healthy = one.healthy.start.max(healthy.start)..one.healthy.end.min(healthy.end);
        one.unstarted = one.unstarted.saturating_sub(1);
        one.running += 1;
    }

    /// Whether the instance counts as having already run for a long time ("placed"), so that it
    /// skips its startup delay. `None` until its first process has started.
    pub fn is_placed(&self, task_id: &TaskId) -> Option<bool> {
        Some(self.instances.get(task_id)?.is_placed)
    }

    /// Records that a process has exited. Returns whether it was the instance's last process.
    pub fn on_end(&mut self, task_id: &TaskId) -> bool {
        self.instances.get_mut(task_id).is_none_or(|one| {
            one.running -= 1;
            one.running + one.unstarted == 0
        })
    }

    pub fn forget(&mut self, task_id: &TaskId) {
        self.instances.remove(task_id);
    }

    pub fn on_changed(&mut self, leader: &Services) {
        let apps = leader.apps(&PathId::root()).into_iter();
        let entry = |view: AppView| (view.definition.app.id.clone(), wanted(&view));
        self.defined = apps.map(entry).collect();
    }

    /// The period in which the task's process responds, or `None` if it is not running.
    pub fn healthy(&self, task_id: &TaskId) -> Option<Range<Duration>> {
        Some(self.instances.get(task_id)?.healthy.clone())
    }

    pub fn postpone_health(&mut self, task_id: &TaskId, until: Duration) {
        if let Some(one) = self.instances.get_mut(task_id) {
            one.healthy.start = one.healthy.start.max(until);
        }
    }

    fn count(&self, app: &PathId) -> usize {
        self.counts.get(app).copied().unwrap_or(0)
    }

    /// Describes the app if fewer instances are ready than it should have.
    pub fn shortfall(&self, cx: &Context<'_>, id: &PathId) -> Option<String> {
        let view = cx.leader().and_then(|leader| leader.app(id));
        let wanted = view.as_ref().map(wanted);
        let count = self.count(id);
        let wanted = wanted.or(self.defined.get(id).copied())?;
        (count < wanted).then(|| {
            format!(
                "{count} of {wanted} instances of {id} are ready{}",
                why(cx, id)
            )
        })
    }

    /// Describes the apps that have not converged to their definitions.
    pub fn unsettled(&self, cx: &Context<'_>, script: &AppScript) -> Option<String> {
        let leader = cx.leader()?;
        let views = leader.apps(&PathId::root());
        let describe = |count: &dyn Fn(&AppView) -> usize| {
            let one = |view: &AppView| {
                let id = &view.definition.app.id;
                let count = count(view);
                let wanted = wanted(view);
                let deployment = match view.deployment {
                    _ if self.excused.get(id).is_some_and(|least| count >= *least) => return None,
                    Some(_) => ", and its deployment is not done",
                    None if count < wanted => "",
                    None if self.lacks_further_agents(cx, view, script) => {
                        return Some(format!(
                            "{id} runs on only {}{}",
                            counted(&count, "agent"),
                            why(cx, id)
                        ));
                    }
                    None => return None,
                };
                let why = why(cx, id);
                // Omit apps that have finished their part of the deployment, because they are not
                // the cause.
                (count < wanted || !why.is_empty()).then(|| {
                    format!("{id}: {count} of {wanted} instances are ready{deployment}{why}")
                })
            };
            let found: Vec<String> = views.iter().filter_map(one).take(APPS_SHOWN).collect();
            (!found.is_empty()).then(|| found.join(" "))
        };
        // Count only ready instances that the scheduler still tracks. A task that it has given up
        // may still be ready, but will be killed. This count visits every task, so it is computed
        // only when nothing else is missing.
        let lasting = |view: &AppView| {
            // For an exempt app, count all ready instances, because they may be ready for a while
            // before the scheduler counts them.
            if self.excused.contains_key(&view.definition.app.id) {
                return self.count(&view.definition.app.id);
            }
            let tasks = view.tasks.values().filter(|task| task.is_ready());
            let instances = tasks.filter_map(|task| self.instances.get(&task.id));
            instances.filter(|instance| instance.serves).count()
        };
        describe(&|view| self.count(&view.definition.app.id))
            .or_else(|| describe(&lasting))
            .or_else(|| {
                let deployments = leader.deployments();
                let mut apps = deployments.iter().flat_map(|view| &view.deployment.apps);
                let is_open = apps.any(|app| !self.excused.contains_key(&app.id));
                is_open.then(|| "a deployment is not done".into())
            })
    }

    pub fn findings(&self, cx: &Context<'_>, script: &AppScript) -> Vec<Finding> {
        let finding = |(id, least): (&PathId, &u32)| {
            let (broken_at, found) = match self.watched.get(id) {
                None if *least == 0 => (None, "never fewer than 0".into()),
                None => {
                    let found =
                        format!("{least} instances of {id} were never ready{}", why(cx, id));
                    (Some(cx.now()), found)
                }
                Some(watched) => {
                    let is_unchanged = script.steps.is_empty() && !script.placed.contains_key(id);
                    watched.result(cx, is_unchanged)
                }
            };
            Finding {
                demand: format!("serving: {id} {least}"),
                found,
                broken_at,
            }
        };
        script.serving.iter().map(finding).collect()
    }
}

impl AppUsers {
    pub(super) fn stop_serving(&mut self, cx: &mut Context<'_>, task_id: &TaskId, what: &str) {
        if let Some(instance) = self.serving.instances.get_mut(task_id) {
            instance.is_stopping = true;
            self.recount(cx, task_id, what);
        }
    }

    /// Updates whether a task is ready. `what` describes the cause, in case it has stopped being
    /// ready.
    pub(super) fn recount(&mut self, cx: &mut Context<'_>, task_id: &TaskId, what: &str) {
        let Some(instance) = self.serving.instances.get(task_id) else {
            return;
        };
        let app = instance.app.clone();
        let host = instance.host;
        let is_whole = instance.unstarted == 0 && !instance.is_stopping;
        let works = is_whole && instance.healthy.contains(&cx.now());
        let lacked = (self.dependencies).check(cx, task_id, host, instance.healthy.start);
        let responds = works && lacked.is_none();
        match lacked {
            Some(needed) if works => {
                let what = format!("reaches no ready instance of {needed}");
                self.update_count(cx, task_id, false, &what);
            }
            _ => self.update_count(cx, task_id, responds, what),
        }
        if (self.dependencies).set_responding(&app, task_id, host, responds) {
            for dependant in self.dependencies.dependants(&app) {
                self.recount(cx, &dependant, "hangs");
            }
            self.check_domains(cx);
        }
    }

    fn update_count(&mut self, cx: &mut Context<'_>, task_id: &TaskId, responds: bool, what: &str) {
        let serving = &mut self.serving;
        let now = cx.now();
        let Some(instance) = serving.instances.get_mut(task_id) else {
            return;
        };
        let is_reached = (serving.clients).is_none_or(|node| cx.are_linked(node, instance.host));
        let serves = is_reached && responds;
        if std::mem::replace(&mut instance.serves, serves) == serves {
            return;
        }
        let app = &instance.app;
        let host = cx.name_of(instance.host);
        let count = serving.counts.entry(app.clone()).or_default();
        *count = if serves { *count + 1 } else { *count - 1 };
        let count = *count;
        cx.gauge(format!("serving {app}"), count);
        if !serves {
            cx.note(|| format!("{task_id} on {host} {what}: {count} of {app} ready"));
        } else if self.changes.is_deploying(app) {
            cx.note(|| format!("{task_id} on {host} is healthy: {count} of {app} ready"));
            cx.occur("new-instance-serves");
        }
        let least = self.script.serving.get(app).map(|least| *least as usize);
        let floor = least.unwrap_or(1).max(1);
        let subject = || Subject::App {
            id: app.to_string(),
            least: floor,
        };
        if serves && count == floor {
            cx.end_outage(subject());
        } else if !serves && count + 1 == floor && (least == Some(floor) || must_run(cx, app)) {
            cx.begin_outage(subject(), format!("a task on {host} {what}"));
        }
        let Some(least) = least else {
            return;
        };
        if let Some(watched) = serving.watched.get_mut(app) {
            watched.fewest = watched.fewest.min(count);
            if count < least && watched.broken.is_none() {
                let at = show_duration(now);
                let found = format!("{count} of {app} ready at {at}, when a task on {host} {what}");
                watched.broken = Some((now, found));
            }
        } else if count >= least {
            let watched = Watched {
                since: (now, cx.faults()),
                fewest: count,
                broken: None,
            };
            serving.watched.insert(app.clone(), watched);
        }
    }
}
