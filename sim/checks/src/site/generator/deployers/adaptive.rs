//! The settings that adaptive users add to definitions, and the requests that they send.

use super::apps::{Behaviour, STORE, path, pick, scale};
use super::load::{DOWN_AFTER, Load, REQUESTS_EACH, SLEEP_AFTER};
use super::pods;
use super::secrets::{self, Secrets};
use crate::site::Context;
use crate::site::driver::requests::forced;
use crate::site::invariants::deployments::adaptive::data;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;
use tepui_apps::{
    App, AppChange, AppView, Autoscale, Change, Command, Control, Mode, PathId, Phase, Ratio,
    Request, Rollout, Services, VolumeState, VolumeView,
};
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_workload::VolumeSource;

/// The sets of apps from which a run picks one. With few apps, runs are short and each app is
/// changed often.
pub const CASTS: [&[&str]; 8] = [
    &["/web"],
    &["/web"],
    &[STORE],
    &[STORE],
    &[STORE],
    &[STORE, "/shop/api"],
    &["/web", "/solo"],
    &["/logs", "/shop/api"],
];

/// The apps that may be autoscaled, or use the secret.
pub const AUTOSCALED: [&str; 2] = ["/web", "/shop/api"];

/// Two volumes of this size fill an agent's disk.
const SIZE_MAX: u64 = 200;

fn rollout(app: &App, rng: &mut Rng) -> Rollout {
    let deadline = pick(rng, &[None, Some(4), Some(4), Some(9)]).map(Duration::from_secs);
    let drawn = pick(rng, &[0, 1, 1, 2]);
    let canaries: u32 = if app.every_agent { 0 } else { drawn };
    Rollout {
        deadline,
        auto_revert: deadline.is_some() && rng.chance(5, 6),
        canaries,
        auto_promote: (canaries > 0 && rng.chance(1, 2)).then_some(Duration::from_secs(3)),
        min_uptime: pick(rng, &[None, None, Some(0), Some(3)]).map(Duration::from_secs),
        warms_up: false,
    }
}

fn autoscale(rng: &mut Rng) -> Autoscale {
    let (by_cpu, by_requests) = pick(rng, &[(true, false), (false, true), (true, true)]);
    Autoscale {
        min: pick(rng, &[0, 0, 1, 2]),
        max: pick(rng, &[2, 4]),
        cpu: by_cpu.then_some(Ratio::percent(50)),
        requests: by_requests.then_some(Ratio::percent(100 * REQUESTS_EACH)),
        down_after: DOWN_AFTER,
        sleep_after: SLEEP_AFTER,
    }
}

/// Adds random adaptive settings, such as canaries, deadlines and autoscaling, to a definition that
/// is about to be sent.
pub fn equip(app: &mut App, leader: &Services, rng: &mut Rng) {
    let stored = leader.app(&app.id).map(|view| view.definition);
    let is_rebuilt = stored.as_ref().is_none_or(|one| one.app.env != app.env);
    if stored.is_none() && matches!(app.id.as_str(), "/web" | STORE) && rng.chance(1, 4) {
        pods::convert(app);
        pods::arrange(app);
        if !app.is_resident() && rng.chance(2, 3) {
            pods::check_side(app);
        }
    }
    if stored.is_none() || rng.chance(1, 4) {
        app.rollout = rollout(app, rng);
        if AUTOSCALED.contains(&app.id.as_str()) {
            app.autoscale = rng.chance(2, 3).then(|| autoscale(rng));
        }
    }
    if stored.is_none() && AUTOSCALED.contains(&app.id.as_str()) && rng.chance(2, 5) {
        secrets::equip(app);
    }
    if app.instances > 0
        && let Some(rules) = app.autoscale
    {
        app.instances = rules.bounded(app.instances);
    }
    app.dependencies.fill(path(STORE));
    if is_rebuilt && app.is_resident() {
        pods::set_memory(app, Scalar::from_units(pick(rng, &[64, 128, 256])));
        for volume in app.container.iter_mut().flat_map(|one| &mut one.volumes) {
            if let VolumeSource::Persistent(space) = &mut volume.source {
                space.size_mib = SIZE_MAX.min(space.size_mib + pick(rng, &[0, 50, 100, 100]));
            }
        }
    }
}

/// Describes the settings that [`equip`] has added, for the timeline.
pub fn describe(app: &App) -> String {
    let rollout = (app.rollout != Rollout::default()).then(|| format!(", {:?}", app.rollout));
    let autoscale = app.autoscale.map(|rules| format!(", {rules:?}"));
    let mut volumes = Vec::new();
    if app.id.as_str() == STORE {
        volumes.extend(app.persistent_volumes());
    }
    let sizes = volumes
        .into_iter()
        .map(|(_, one)| format!(", a volume of {} MiB", one.size_mib));
    let pod = app.pod.as_ref().map(|_| String::from(", a pod"));
    (pod.into_iter().chain(rollout).chain(autoscale).chain(sizes)).collect()
}

fn any<T: Clone>(rng: &mut Rng, items: impl IntoIterator<Item = T>) -> Option<T> {
    let items: Vec<T> = items.into_iter().collect();
    (!items.is_empty()).then(|| pick(rng, &items))
}

#[derive(Debug)]
pub(crate) struct Adaptive {
    rng: Rng,
    pub load: Load,
    pub secrets: Secrets,
}

impl Adaptive {
    pub fn new(rng: &Rng) -> Adaptive {
        Adaptive {
            rng: rng.fork("adaptive"),
            load: Load::new(rng.fork("load")),
            secrets: Secrets::new(rng.fork("secrets")),
        }
    }

    /// Describes what has not converged after all faults were healed.
    pub fn difference(&self, cx: &Context<'_>, leader: &Services) -> Option<String> {
        let views = leader.apps(&PathId::root());
        let misscaled = views.iter().find_map(|view| self.load.difference(view));
        misscaled.or_else(|| data::difference(cx, leader))
    }

    /// Randomly generates a request for an adaptive feature, such as promoting or pausing a
    /// deployment. Returns `None` if the simulated users should choose one of their basic requests
    /// instead.
    pub fn draw(&mut self, cx: &Context<'_>, leader: &Services) -> Option<Request> {
        let rng = &mut self.rng;
        let agent_id = any(rng, cx.usable_agents().into_keys().cloned());
        match rng.below(12) {
            0..3 => {
                let view = any(rng, leader.deployments())?;
                let force = rng.chance(1, 4);
                let control = match rng.chance(1, 2) {
                    true => Control::Promote { force },
                    false if view.is_paused => Control::Resume,
                    false => Control::Pause,
                };
                Some(Request::command(Command::Control(
                    view.deployment.id.clone(),
                    control,
                )))
            }
            3 | 4 => {
                let views = leader.apps(&PathId::root());
                let tasks = views.iter().flat_map(|view| view.tasks.values());
                let task = any(rng, tasks.filter(|task| task.reservation.is_none()))?;
                let to = agent_id.filter(|id| *id != task.agent.id);
                Some(Request::Move(vec![(task.id.clone(), to)]))
            }
            5 | 8 if leader.app(&path(STORE)).is_some() => Some(match rng.chance(1, 3) {
                true => Request::Spare(path(STORE), agent_id?),
                false => forced(Change::DeleteApp(path(STORE))),
            }),
            9 | 10 => about_held_upgrade(cx, leader, rng),
            6 | 7 => about_volumes(leader.volumes(), rng),
            _ => None,
        }
    }

    /// Called after all faults are healed. Returns the request that unblocks an app, or
    /// `Break(None)` if the users should wait for a deadline to pass.
    pub fn settle(
        &self,
        cx: &Context<'_>,
        leader: &Services,
        is_removing: bool,
    ) -> ControlFlow<Option<Request>> {
        // Spare volumes are never reclaimed automatically, so the users must wipe them.
        let is_unwanted = |one: &VolumeView| match one.state {
            VolumeState::Attached => data::was_never_made(cx, one),
            VolumeState::Spare => true,
            VolumeState::Kept | VolumeState::Replaced => is_removing,
        };
        if let Some(volume) = leader.volumes().into_iter().find(is_unwanted) {
            return ControlFlow::Break(Some(Request::Wipe(volume.key)));
        }
        for view in leader.apps(&PathId::root()) {
            let app = &view.definition.app;
            let rollout = cx.leader_now().and_then(|now| leader.rollout(now, &app.id));
            let Some((id, rollout)) = view.deployment.zip(rollout) else {
                continue;
            };
            let must_fail = app.rollout.deadline.is_some() && !Behaviour::of(app).works();
            let control = match rollout.phase {
                Phase::Paused => Some(Control::Resume),
                Phase::AwaitingPromotion if app.rollout.auto_promote.is_none() => {
                    Some(Control::Promote { force: false })
                }
                Phase::Canaries | Phase::Rolling if must_fail => None,
                _ => continue,
            };
            return ControlFlow::Break(
                control.map(|control| Request::command(Command::Control(id, control))),
            );
        }
        ControlFlow::Continue(())
    }
}

/// Generates a random request that forcibly ends a deployment which is paused or has canaries.
fn about_held_upgrade(cx: &Context<'_>, leader: &Services, rng: &mut Rng) -> Option<Request> {
    let now = cx.leader_now()?;
    let is_held = |view: &AppView| {
        let rollout = leader.rollout(now, &view.definition.app.id);
        rollout.is_some_and(|one| one.phase == Phase::Paused || one.canaries > 0)
    };
    let view = any(
        rng,
        leader.apps(&PathId::root()).into_iter().filter(is_held),
    )?;
    let mut app = App::clone(&view.definition.app);
    Some(match rng.below(4) {
        0 => Request::command(Command::Cancel(view.deployment?)),
        1 => forced(Change::Restart(app.id)),
        _ => {
            scale(&mut app, rng);
            forced(Change::Apps {
                apps: vec![(app.id, AppChange::Scale(app.instances))],
                mode: Mode::Update,
            })
        }
    })
}

fn about_volumes(all: Vec<VolumeView>, rng: &mut Rng) -> Option<Request> {
    let is_attached = |one: &VolumeView| one.state == VolumeState::Attached;
    let (own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_attached);
    let volume = any(rng, others)?;
    Some(match rng.below(8) {
        0 | 1 => Request::Wipe(volume.key),
        _ => {
            let replaced = match any(rng, own) {
                Some(volume) if rng.chance(3, 4) => Some(volume),
                _ => None,
            };
            forced(Change::Attach {
                volumes: BTreeSet::from([volume.key]),
                replace: replaced.into_iter().map(|one| one.key).collect(),
            })
        }
    })
}
