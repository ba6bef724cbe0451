//! The checks that apply whatever the users deploy.

use super::Check;
use crate::operator::model::Verdict;
use crate::site::driver::Sent;
use crate::site::driver::view::has_group_key;
use crate::site::driver::watched::Watched;
use crate::site::generator::deployers::adaptive::AUTOSCALED;
use crate::site::hosts::volume_id;
use crate::site::{Context, LOOK_EVERY, Site, Stage, services};
use tepui_apps::{Answer, Effect, Error, PathId, Plan, Receipt, Reply, Services, Task};
use tepui_core::message::scheduler::Call;
use tepui_core::model::OfferOperation;
use tepui_workload::RequestKey;

const REPEATS: &str = "site.a-repeated-request-has-one-effect";
const CONFIRMS: &str = "site.only-the-confirmed-plan-is-applied";

/// Checks intents with keys and bases, and that a new leader would continue and know its tasks.
#[derive(Debug, Default)]
pub(super) struct Leader {
    /// The term of the leader, and how many of the intents that it has applied were read.
    read: (Option<u64>, usize),
    /// What any leader has applied, whether it has stored that or not.
    applied: Vec<(RequestKey, Receipt)>,
    /// The last result that a user has received.
    acknowledged: Option<(RequestKey, Receipt)>,
    /// The term and the count of writes of the last leader that was compared with its successor.
    compared: (Option<u64>, u64),
}

fn scales(plan: &Plan, id: &PathId) -> bool {
    (plan.effects.iter()).any(|effect| matches!(effect, Effect::Scale { app, .. } if app == id))
}

/// The effects of `plan` that must also be in `other`. The numbers of tasks are left out, because
/// they change without a user.
fn lasting_effects(site: &Site, plan: &Plan, other: &Plan) -> Vec<Effect> {
    let mut effects = plan.effects.clone();
    if site.features.deployers.is_some_and(|own| own.is_adaptive) {
        // Autoscaling also changes the numbers of instances, and makes no plan stale.
        effects.retain(|effect| match effect {
            Effect::Scale { app, .. } | Effect::Replace { app, .. } => {
                !AUTOSCALED.contains(&app.as_str())
            }
            _ => true,
        });
    }
    // An overridden deployment keeps scaling its apps between the plan and its application, so an
    // app may be at its target in only one of them.
    let overrides =
        (effects.iter()).any(|effect| matches!(effect, Effect::TakeOver(_) | Effect::RollBack(_)));
    if overrides {
        effects
            .retain(|effect| !matches!(effect, Effect::Scale { app, .. } if !scales(other, app)));
    }
    for effect in &mut effects {
        match effect {
            Effect::Scale { running, .. } | Effect::Remove { running, .. } => *running = 0,
            Effect::Replace {
                running, outdated, ..
            } => {
                *running = 0;
                *outdated = 0;
            }
            _ => {}
        }
        if overrides && let Effect::Scale { from, .. } | Effect::Replace { from, .. } = effect {
            *from = 0;
        }
    }
    effects
}

fn check_confirmed(
    site: &Site,
    cx: &mut Context<'_>,
    confirmed: &Plan,
    answer: &Answer,
) -> Verdict {
    match answer {
        Ok(Reply::Applied(plan))
            if lasting_effects(site, plan, confirmed) != lasting_effects(site, confirmed, plan) =>
        {
            let found = format!("{:?} is applied for {:?}", plan.effects, confirmed.effects);
            Err((CONFIRMS, found))
        }
        Err(Error::Stale(plan)) if plan.basis == confirmed.basis => {
            Err((CONFIRMS, format!("{plan:?} is stale, with the same basis")))
        }
        Err(Error::Stale(_)) => {
            cx.probe("site.plan-stale");
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Whether the leader has the version that an earlier attempt has made.
fn has_version_of(leader: &Services, receipt: &Receipt) -> bool {
    let mut apps = receipt.apps.iter();
    let Some((_, version)) = &receipt.deployment else {
        return false;
    };
    apps.any(|app| {
        leader
            .app_versions(app)
            .is_some_and(|all| all.contains(version))
    })
}

impl Check for Leader {
    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some(watched) = cx.leader() else {
            return Ok(());
        };
        if self.read.0 != cx.term() {
            self.read = (cx.term(), 0);
        }
        for (key, receipt) in &watched.applied[self.read.1..] {
            self.read.1 += 1;
            // A rescue may have brought the first attempt's version back without its key. And while
            // the versions are ahead of the clock, a lost attempt has the version of the next.
            let version_of = |one: &Receipt| one.deployment.as_ref().map(|(_, version)| *version);
            if let Some((_, first)) = self.applied.iter().find(|(own, _)| own == key)
                && version_of(first) != version_of(receipt)
                && let Some(leader) = watched.services().filter(|_| site.rescued_at.is_none())
                && has_version_of(leader, first)
            {
                return Err((REPEATS, format!("{receipt:?} follows {first:?}")));
            }
            self.applied.push((key.clone(), receipt.clone()));
        }
        watched.verdict.clone()
    }

    fn on_answer(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        sent: &Sent,
        answer: &Answer,
    ) -> Verdict {
        let Some(key) = sent.key() else {
            return Ok(());
        };
        let first = self.acknowledged.take_if(|(own, _)| own == key);
        match (first, answer) {
            (Some((_, first)), Ok(Reply::Repeated(second))) if first == *second => {
                cx.probe("site.second-click-answered");
            }
            (Some((_, first)), _) if site.rescued_at.is_none() => {
                return Err((REPEATS, format!("{answer:?} follows {first:?}")));
            }
            (_, Ok(Reply::Applied(plan))) => {
                self.acknowledged = Some((key.clone(), Receipt::of(plan)));
            }
            (_, Ok(Reply::Repeated(_))) => cx.probe("site.lost-answer-repeated"),
            _ => {}
        }
        (sent.confirmed.as_ref()).map_or(Ok(()), |plan| check_confirmed(site, cx, plan, answer))
    }

    fn on_call(&mut self, site: &mut Site, cx: &mut Context<'_>, call: &Call) -> Verdict {
        let (Call::Accept { operations, .. }, Some(stored)) = (call, cx.stored()) else {
            return Ok(());
        };
        for task in operations.iter().flat_map(OfferOperation::tasks) {
            let id = Task::instance_of(&task.task_id);
            // A rescue or a teardown can make the leader forget a task before its launch is sent.
            // Deployers cause neither.
            let is_listed = services(cx).is_some_and(|leader| leader.task(&id).is_some());
            let must_be_stored = is_listed || site.features.deployers.is_some();
            if must_be_stored && !stored.keys().any(|key| key.ends_with(id.as_str())) {
                let found = format!("{id} is launched before it is stored");
                return Err(("services.no-task-without-owner", found));
            }
        }
        Ok(())
    }

    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        // Restoring a scheduler is slow, and more so with the group's volumes.
        let features = &site.features;
        let one_in = if features.apps && !features.named_volumes {
            6
        } else if features.publishers {
            // About once in four requests.
            (4 * features.every.as_millis()).div_ceil(LOOK_EVERY.as_millis()) as u64
        } else {
            32
        };
        let Some((leader, now)) = cx.leader().zip(cx.leader_now()) else {
            return Ok(());
        };
        if !site.rng.chance(1, one_in) {
            return Ok(());
        }
        let version = (cx.term(), leader.writes);
        // The end of a run can wait for minutes in which nothing happens.
        if std::mem::replace(&mut self.compared, version) == version && cx.is_healed() {
            return Ok(());
        }
        match leader.unstored(now) {
            Some(found) => Err(("site.a-new-leader-continues", found)),
            None => Ok(()),
        }
    }
}

/// Waits until the operator has removed everything, and nothing is left on the hosts.
#[derive(Debug)]
pub(super) struct Leftovers;

/// Whether a rescue has lost the record of one of the group's volumes from before a teardown. It
/// then looks like another scheduler's.
fn is_orphan(site: &Site, cx: &Context<'_>, key: &str) -> bool {
    let listing = cx.leader().and_then(Watched::listing);
    site.was_torn_down
        && site.rescued_at.is_some()
        && has_group_key(key)
        && listing.is_some_and(|listing| listing.copy(key).is_none())
}

impl Check for Leftovers {
    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        if !matches!(site.stage, Stage::Removing(_)) {
            return Some(format!("the operator is in the stage {:?}", site.stage));
        }
        if let Some(task_id) = cx.processes().keys().next() {
            return Some(format!("{task_id} outlives its app"));
        }
        for name in site.hosts.weather.hosts.keys() {
            let Some(reserved) = cx.reserved_on(name) else {
                return Some(format!("{name} does not run"));
            };
            let mut keys = reserved.iter().filter_map(volume_id);
            if let Some(key) = keys.find(|key| !is_orphan(site, cx, key)) {
                return Some(format!("{name} still reserves for {key}"));
            }
        }
        let (id, file) = site.hosts.backups.files.first_key_value()?;
        Some(format!("{} still has the backup {id}", file.host))
    }
}
