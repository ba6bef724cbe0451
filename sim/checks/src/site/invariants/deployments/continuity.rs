//! Compares the leader with the scheduler that a failover would restore now.

use super::groups::Experiment;
use super::timeouts::RECONCILED_AFTER;
use crate::operator::model::Verdict;
use crate::site::{Context, services};
use crate::successor;
use crate::tenure::Tenure;
use std::time::Duration;
use tepui_apps::{AppView, Config, PathId, Services};
use tepui_core::ids::{FrameworkId, MasterId};
use tepui_core::model::MasterInfo;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::Now;

/// The tolerance for comparing backoffs. A backoff is stored in wall clock time, from which the
/// leader's monotonic clock may drift.
const DRIFT_MAX: Duration = Duration::from_millis(100);

/// Restores a second scheduler from the stored entries, as a new leader would, and checks that its
/// state matches that of the current leader. `is_clock_right` means that no leader's wall clock has
/// ever jumped.
pub(crate) fn check(
    cx: &mut Context<'_>,
    config: &Config,
    is_clock_right: bool,
    rng: &mut Rng,
) -> Verdict {
    let (Some(live), Some(now), Some(entries)) =
        (services(cx), cx.leader_now(), successor::entries(cx))
    else {
        return Ok(());
    };
    cx.probe("services.successor-compared");
    let continues = |found| ("services.a-new-leader-continues", found);
    let next = successor::restore(config, now, &entries).map_err(continues)?;
    successor::compare_services(live, &next, now).map_err(continues)?;
    if live.deadline().is_some_and(|at| at <= now.mono) {
        return Ok(());
    }
    let mut next = Experiment {
        services: next,
        entries,
        config,
        now,
    };
    // Run one step, because a restored scheduler computes its queue and its rollouts in its first
    // step.
    next.step(|services, step| services.on_tick(now, step));
    compare_waits(live, &next.services, now, is_clock_right).map_err(continues)?;
    if rng.chance(1, 12) {
        let purpose = |found| ("services.requests-achieve-their-purpose", found);
        next.change_groups(rng).map_err(purpose)?;
    }
    Ok(())
}

/// Applies [`nothing_is_overlooked`] to the leader, if it has reconciled its tasks.
pub(crate) fn check_attention(cx: &Context<'_>, tenure: &Tenure) -> Verdict {
    match (services(cx), cx.leader_now()) {
        (Some(live), Some(now))
            if cx.is_subscribed() && tenure.subscribed_for(now) > RECONCILED_AFTER =>
        {
            nothing_is_overlooked(live, now).map_err(|found| ("services.nothing-is-late", found))
        }
        _ => Ok(()),
    }
}

/// Checks that an idle leader makes no decision when a reconciliation forces it to examine all
/// apps. A decision would mean that the leader should have acted earlier, but missed an event or
/// failed to set a timer.
pub(crate) fn nothing_is_overlooked(live: &Services, now: Now) -> Result<(), String> {
    let Some(framework_id) = live.framework_id() else {
        return Ok(());
    };
    if live.deadline().is_some_and(|at| at <= now.mono) {
        return Ok(());
    }
    // Skip the check while an `every_agent` app is being deployed. The scheduler examines such a
    // deployment only once per second, so a decision may legitimately be pending.
    let is_polled = |view: &AppView| view.definition.app.every_agent && view.deployment.is_some();
    if live.apps(&PathId::root()).iter().any(is_polled) {
        return Ok(());
    }
    let mut copy = live.clone();
    let mut step = Step::default();
    copy.on_event(now, &subscribed(framework_id.clone()), &mut step);
    copy.on_event(now, &Event::Reconciled, &mut step);
    if !step.writes.is_empty() {
        let keys = step.writes.keys();
        return Err(format!("a second look at the apps changes {keys:?}"));
    }
    let [before, after] = [live, &copy].map(|one| one.statistics().waiting);
    if before != after {
        return Err(format!(
            "{before} tasks are queued, but {after} are missing"
        ));
    }
    Ok(())
}

pub(crate) fn subscribed(framework_id: FrameworkId) -> Event {
    let master = MasterInfo {
        id: MasterId(1),
        address: "master:5050".into(),
    };
    Event::Subscribed {
        framework_id,
        master,
    }
}

fn compare_waits(
    live: &Services,
    next: &Services,
    now: Now,
    is_clock_right: bool,
) -> Result<(), String> {
    for view in live.apps(&PathId::root()) {
        let id = &view.definition.app.id;
        if is_clock_right
            && let Some(one) = live.queue_entry(now, id)
            && let Some(other) = next.queue_entry(now, id)
            && one.delay_left.abs_diff(other.delay_left) > DRIFT_MAX
        {
            let one = one.delay_left;
            let other = other.delay_left;
            return Err(format!(
                "{id} is delayed for {one:?}, and after a failover for {other:?}"
            ));
        }
        // Skip the comparison while a task is being moved. The live leader does not count a moving
        // canary, but a restored leader does, because moves are not stored.
        let is_moving = view.tasks.values().any(|task| task.is_evacuating);
        if !is_moving
            && let Some(one) = live.rollout(now, id)
            && let Some(other) = next.rollout(now, id)
            && (one.phase, one.canaries) != (other.phase, other.canaries)
        {
            return Err(format!("{id} has {one:?}, and after a failover {other:?}"));
        }
    }
    Ok(())
}
