//! Words the plans about apps, pods, groups and deployments.

mod data;
mod effects;
mod plan;

pub use data::DataEffect;
pub use plan::*;

use crate::change::differences::in_words;
use crate::change::{Change, Done, NAMED, Planned, REPLACES, fit};
use crate::query::start;
use crate::schedulers::protocol::Order;
use crate::schedulers::{FailedDeployment, Scheduler, absolute, short_version};
use crate::text::{command, counted};
use crate::time::Moment;

/// The preview of an order, without a capacity verdict.
#[must_use]
pub fn describe(order: &Order, plan: &Plan, scheduler: &Scheduler, now: Moment) -> Planned {
    let parts = order.changes.iter().zip(&plan.parts);
    let parts = parts.map(|(change, part)| Wording { change, part, plan }.preview(scheduler, now));
    Planned::of_order(parts.collect())
}

/// The result of an order that was applied as `plan` says.
#[must_use]
pub fn done(order: &Order, plan: &Plan, started: Option<&Started>) -> Done {
    let parts = order.changes.iter().zip(&plan.parts);
    let parts = parts.map(|(change, part)| Wording { change, part, plan }.done(started));
    Done::of_order(parts.collect())
}

/// The result of an order that repeats an applied one. `apps` are those that its deployment awaits.
#[must_use]
pub fn repeated(order: &Order, started: Option<&Started>, apps: &[String]) -> Done {
    let parts = order.changes.iter().map(|change| {
        let below = format!("{}/", absolute(change.name()).trim_end_matches('/'));
        let is_only = order.changes.len() == 1;
        let is_own = |app: &&String| is_only || format!("{app}/").starts_with(&below);
        let name = start(change.name(), 300);
        Done {
            done: format!("The change of {name} was already applied."),
            deployment: started.map(|one| one.deployment.clone()),
            version: started.and_then(Started::known_version),
            release: started.and_then(|one| one.release.clone()),
            apps: apps.iter().filter(is_own).take(NAMED).cloned().collect(),
            repeated: true,
            ..Done::default()
        }
    });
    Done::of_order(parts.collect())
}

impl Started {
    /// A release that waits for its images gets its version later.
    fn known_version(&self) -> Option<String> {
        let is_fetching = self.release.iter().any(|one| one.is_fetching);
        (!is_fetching).then(|| self.version.clone())
    }
}

/// One change, with its part of the plan.
struct Wording<'a> {
    change: &'a Change,
    part: &'a Part,
    plan: &'a Plan,
}

impl Wording<'_> {
    fn id(&self) -> String {
        absolute(start(self.change.name(), 300))
    }

    /// The verb of the question, and that of the result.
    const fn verbs(&self) -> [&'static str; 2] {
        match self.change {
            _ if self.part.is_new => ["Create", "Created"],
            Change::Scale { instances: 0, .. } => ["Suspend", "Suspended"],
            Change::Scale { .. } => ["Scale", "Scaled"],
            Change::Restart { .. } => ["Restart", "Restarted"],
            Change::Revert { .. } => ["Revert", "Reverted"],
            Change::Destroy { .. } | Change::DestroyGroup { .. } => ["Destroy", "Destroyed"],
            Change::Promote { .. } => ["Promote", "Promoted"],
            Change::Pause { .. } => ["Pause", "Paused"],
            Change::Resume { .. } => ["Resume", "Resumed"],
            Change::ResetDelay { .. } => ["End", "Ended"],
            Change::Rollback { .. } | Change::RollbackProject { .. } => {
                ["Roll back", "Rolled back"]
            }
            Change::PutRelease { .. } => ["Record", "Recorded"],
            Change::Cancel { .. } => ["Stop", "Stopped"],
            _ => ["Change", "Changed"],
        }
    }

    /// What follows the verb.
    fn object(&self) -> String {
        let id = self.id();
        let subject = match &self.part.subject {
            Subject::App => format!("app {id}"),
            Subject::Pod => format!("pod {id}"),
            Subject::Group => format!("group {id}"),
            Subject::Deployment { app, app_count: 1 } => format!("the deployment of {app}"),
            Subject::Deployment { app_count, .. } => format!("the deployment of {app_count} apps"),
        };
        let object = match self.change {
            Change::Scale { instances, .. } if *instances > 0 => {
                let after = counted(*instances, "instance");
                format!("{subject} from {} to {after}", self.part.instances[0])
            }
            Change::Revert { .. } => {
                format!("{subject} to version {}", short_version(&self.part.version))
            }
            Change::RollbackProject { .. } => match self.part.restored {
                Some(number) => format!("{id} to release {number}"),
                None => format!("the release of {id} that is in progress"),
            },
            Change::PutRelease { .. } => format!("a release of {id}"),
            Change::ResetDelay { .. } => format!("the delay of {subject}"),
            _ => subject,
        };
        start(&object, 300).to_string()
    }

    /// The first sentence, which says what the change is for.
    fn purpose(&self) -> Option<&'static str> {
        let is_removed = |(_, effect): &(String, Effect)| matches!(effect, Effect::Remove { .. });
        let effects = &self.part.effects;
        Some(match self.change {
            Change::PutApp { .. } | Change::PutPod { .. } if !self.part.is_new => REPLACES,
            Change::Destroy { .. } => "Its definition and its versions are removed.",
            Change::DestroyGroup { .. } => "The definitions and versions of its apps are removed.",
            Change::Promote { .. } => {
                "The remaining instances are replaced according to the app's upgradeStrategy."
            }
            Change::Pause { .. } => {
                "No more instances are replaced until you resume it. Lost instances restart with \
                 the last working version."
            }
            Change::Resume { .. } => "It continues from where it was paused.",
            Change::ResetDelay { .. } => {
                "Missing instances start now. After the next failure, the backoff starts from the \
                 shortest delay."
            }
            Change::Rollback { .. } if !effects.is_empty() && effects.iter().all(is_removed) => {
                "There is no earlier definition, so what the deployment has created is destroyed."
            }
            Change::Rollback { .. } => {
                "The definitions from before the deployment are deployed again."
            }
            Change::RollbackProject { .. } if self.part.restored.is_some() => {
                "Its definitions are deployed again, as a new release. No step runs, and volumes \
                 keep their data."
            }
            Change::RollbackProject { .. } => "Its apps keep or get their previous definitions.",
            Change::Cancel { .. } => {
                "The new definitions stay. Instances of the old ones are no longer replaced."
            }
            _ => return None,
        })
    }

    /// Whether the change stores definitions, as opposed to steering a deployment or an app.
    const fn deploys(&self) -> bool {
        !matches!(
            self.change,
            Change::Promote { .. }
                | Change::Pause { .. }
                | Change::Resume { .. }
                | Change::ResetDelay { .. }
                | Change::Cancel { .. }
        )
    }

    /// Says that a new deployment begins paused, if that concerns this change.
    fn pause_text(&self) -> Option<String> {
        if !self.plan.is_paused || !self.deploys() || self.part.is_unchanged {
            return None;
        }
        let resume = command(["resume", &self.id()]);
        Some(format!("The rolling update stays paused until `{resume}`."))
    }

    fn paused_promotion_text(&self) -> Option<String> {
        if !self.plan.is_paused || !matches!(self.change, Change::Promote { .. }) {
            return None;
        }
        let resume = command(["resume", self.change.name()]);
        Some(format!("It stays paused until `{resume}`."))
    }

    fn preview(&self, scheduler: &Scheduler, now: Moment) -> Planned {
        let Wording { change, part, plan } = *self;
        let [verb, _] = self.verbs();
        let mut planned = Planned::default();
        let preview = &mut planned.preview;
        preview.title = format!("{verb} {}?", self.object());
        preview.button = verb.to_string();
        preview.expect.clone_from(&plan.basis);
        if let Change::Destroy { .. } | Change::DestroyGroup { .. } = change {
            preview.typed = Some(self.id());
        }
        preview.effects.extend(self.purpose().map(String::from));
        preview.effects.extend(in_words(&part.settings));
        if let Some(paused) = self.pause_text() {
            let missing = "Missing instances start with the last working version.";
            preview.effects.push(format!("{paused} {missing}"));
        }
        if part.takes_over {
            let text =
                "A deployment is in progress. It stops where it is, and this one takes over.";
            preview.effects.push(text.to_string());
        }
        if self.deploys() {
            effects::say_effects(preview, change, part, plan.is_paused);
        }
        for remark in &part.remarks {
            let text = effects::remark_text(remark, &self.id(), now);
            preview.effects.push(text);
        }
        preview.effects.extend(self.paused_promotion_text());
        fit::of_app(preview, scheduler, change, part);
        effects::say_exposure(preview, part);
        planned.only_adds = part.is_new && !part.takes_over && preview.ends == 0;
        data::describe(&mut planned, &part.data, self.wipes());
        let hints = part.hints.iter().take(2 * NAMED);
        planned.hints = hints.map(|hint| start(hint, 1000).to_string()).collect();
        planned.current.clone_from(&part.current);
        planned.balancers = part.uses_balancers.then_some(plan.balancers);
        if self.deploys() && !matches!(change, Change::Rollback { .. }) {
            planned.defaults = Some(String::from("0.4"));
        }
        planned
    }

    const fn wipes(&self) -> bool {
        matches!(self.change, Change::Destroy { wipe: true, .. })
    }

    fn done(&self, started: Option<&Started>) -> Done {
        let Wording { change, part, plan } = *self;
        let [_, past] = self.verbs();
        let id = self.id();
        let release = started.and_then(|one| one.release.as_ref());
        let mut done = match change {
            Change::PutApp { .. } if part.is_unchanged => format!("App {id} is unchanged."),
            Change::PutPod { .. } if part.is_unchanged => format!("Pod {id} is unchanged."),
            Change::PutGroup { .. } if part.is_unchanged => format!("Group {id} is unchanged."),
            Change::RollbackProject { project, .. } if release.is_some_and(|one| !one.is_new) => {
                format!("{project} already has the definitions of that release.")
            }
            _ => format!("{past} {}.", self.object()),
        };
        if let Some(paused) = self.pause_text().or_else(|| self.paused_promotion_text()) {
            done = format!("{done} {paused}");
        }
        let mut described = Planned::default();
        data::describe(&mut described, &part.data, self.wipes());
        // Clients would wait for a paused deployment indefinitely.
        let awaited = started.filter(|_| !plan.is_paused);
        Done {
            done,
            deployment: awaited.map(|one| one.deployment.clone()),
            version: started.and_then(Started::known_version),
            release: release.cloned(),
            apps: self.awaited_apps(),
            data: described.data,
            failed_before: part.failed_before.as_ref().map(FailedDeployment::text),
            ..Done::default()
        }
    }

    /// The first apps whose state tells how the deployment has ended.
    fn awaited_apps(&self) -> Vec<String> {
        let is_about_several = !matches!(self.part.subject, Subject::App | Subject::Pod);
        let mut effects = Vec::from_iter(&self.part.effects);
        effects.retain(|(_, effect)| match effect {
            Effect::Remove { .. } | Effect::StopForStep => false,
            Effect::Awaited => is_about_several,
            _ => true,
        });
        if effects.len() > NAMED {
            effects.sort_by_key(|(_, effect)| *effect == Effect::Awaited);
        }
        let first = effects.into_iter().take(NAMED);
        first.map(|(app, _)| app.clone()).collect()
    }
}
