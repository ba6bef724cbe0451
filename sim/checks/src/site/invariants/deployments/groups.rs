//! Tests changes to nested groups with dependencies, which the apps of the simulated users do not
//! have. The changes are applied to a restored copy of the scheduler, which is discarded
//! afterwards.

use crate::site::driver::requests::forced;
use crate::site::generator::deployers::apps::{path, pick};
use crate::successor;
use tepui_apps::{
    Action, ActionKind, App, Change, Changed, Config, Error, GroupUpdate, Mode, PathId, Services,
};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::Now;

/// A scheduler together with its stored entries.
pub(crate) struct Experiment<'a> {
    pub services: Services,
    pub entries: Entries,
    pub config: &'a Config,
    pub now: Now,
}

fn group(id: &str, apps: Vec<App>, groups: Vec<GroupUpdate>) -> GroupUpdate {
    GroupUpdate {
        id: path(id),
        apps: Some(apps),
        groups: Some(groups),
        dependencies: Some(Vec::new()),
        pods: None,
        enforce_role: None,
        volumes: None,
    }
}

/// Builds the group `/lab/NAME` with one app. If `after` is set, the group or its app depends on
/// the group `after` or on that group's app.
fn tier(name: &str, after: Option<&str>, rng: &mut Rng) -> GroupUpdate {
    let mut app = App::new(path(&format!("/lab/{name}/app")));
    app.cmd = Some("sleep infinity".into());
    let mut dependencies = Vec::new();
    if let Some(after) = after {
        let target = path(&format!("/lab/{after}{}", pick(rng, &["", "/app"])));
        match rng.chance(1, 2) {
            true => dependencies.push(target),
            false => app.dependencies.push(target),
        }
    }
    GroupUpdate {
        dependencies: Some(dependencies),
        ..group(&format!("/lab/{name}"), vec![app], Vec::new())
    }
}

fn put(tiers: Vec<GroupUpdate>) -> Change {
    Change::Group {
        group: group("/lab", Vec::new(), tiers),
        mode: Mode::Put,
    }
}

impl Experiment<'_> {
    pub fn step<T>(
        &mut self,
        act: impl FnOnce(&mut Services, &mut Step<tepui_apps::Output>) -> T,
    ) -> T {
        let mut step = Step::default();
        let result = act(&mut self.services, &mut step);
        successor::store(&mut self.entries, &step);
        result
    }

    fn change(&mut self, change: Change) -> Result<Changed, Error> {
        let now = self.now;
        let reply = self.step(|services, step| services.on_request(now, forced(change), step))?;
        Ok(reply.into_changed().expect("the intent has a change"))
    }

    fn count(&self) -> usize {
        self.services.apps(&path("/lab")).len()
    }

    /// Applies random changes to groups, and checks the results. The error describes what went
    /// wrong.
    pub(crate) fn change_groups(&mut self, rng: &mut Rng) -> Result<(), String> {
        let mut names = ["a", "b", "c"];
        rng.shuffle(&mut names);
        let [first, second, third] = names;
        let mut tiers = vec![
            tier(first, Some(third), rng),
            tier(second, Some(first), rng),
            tier(third, Some(second), rng),
        ];
        if self.change(put(tiers.clone())).is_ok() || self.count() > 0 {
            return Err("a cycle of dependencies is accepted".into());
        }
        tiers[0] = tier(first, None, rng);
        let rejected = |error: Error| format!("a valid change is rejected: {error:?}");
        let plan = self
            .change(put(tiers.clone()))
            .map_err(rejected)?
            .deployment;
        let steps = names.map(|name| {
            let app = path(&format!("/lab/{name}/app"));
            let starts = |one: &Action| one.app == app && one.kind == ActionKind::Scale;
            plan.steps.iter().position(|step| step.iter().any(starts))
        });
        if steps[0].is_none() || steps[0] >= steps[1] || steps[1] >= steps[2] {
            return Err(format!("{names:?} start in the steps {steps:?}"));
        }
        let (change, removed, left) = match rng.below(3) {
            0 => (Change::Rollback(plan.id.clone()), path("/lab"), 0),
            1 => (Change::DeleteGroup(path("/lab")), path("/lab"), 0),
            _ => (put(tiers[..2].to_vec()), tiers[2].id.clone(), 2),
        };
        self.change(change).map_err(rejected)?;
        self.expect_removed(&removed, left)?;
        let next = successor::restore(self.config, self.now, &self.entries)?;
        successor::compare_services(&self.services, &next, self.now)
    }

    fn expect_removed(&self, id: &PathId, left: usize) -> Result<(), String> {
        if self.services.group(id).is_some() || self.count() != left {
            let count = self.count();
            return Err(format!(
                "{id} is not removed, or {count} of {left} apps stay"
            ));
        }
        Ok(())
    }
}
