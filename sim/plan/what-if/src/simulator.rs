//! Simulates changes to one cluster, and caches the state that several simulations share.

use super::change::{Changes, QuotaChange, WeightChange};
use super::cluster::Cluster;
use super::plan::{Plan, Unit};
use super::state::State;
use super::{Answer, Settings, Stage};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::words::by_number;
use tepui_plan::PlanError;
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Demand, Snapshot, Task};
use tepui_plan::input::Platform;

/// How many simulated clusters are cached, one for each seed. Each takes about 30 MiB for 5,000
/// machines.
const KEPT_MAX: usize = 5;

/// Simulates changes of one cluster. Its work counts towards a budget, but a simulation always runs
/// to its end.
pub struct Simulator<'a> {
    /// The budget to which all simulations and searches are charged.
    pub budget: &'a Budget,
    unchanged: Plan,
    platform: Platform,
    /// Caches the most recently simulated changes, leaving out the losses of machines, together
    /// with the plan that was built for those changes.
    last: RefCell<Option<(Changes, Arc<Plan>)>>,
    /// A cache of the simulated cluster after the changes in `last` and before any machine is lost.
    /// It has one entry for each seed.
    kept: RefCell<Vec<BeforeLoss>>,
}

/// The cluster after the question's changes, but before any machine is lost.
#[derive(Clone)]
struct BeforeLoss {
    settings: Settings,
    cluster: Cluster,
    stages: Vec<Stage>,
    refused: Vec<String>,
}

impl<'a> Simulator<'a> {
    /// Prepares simulations of a cluster with its running and waiting tasks.
    ///
    /// # Errors
    /// If an amount or the name of a role is invalid.
    pub fn new(
        now: (&Snapshot, &[Task]),
        platform: Platform,
        budget: &'a Budget,
    ) -> Result<Simulator<'a>, PlanError> {
        Ok(Simulator {
            budget,
            unchanged: Plan::new(now)?,
            platform,
            last: RefCell::default(),
            kept: RefCell::default(),
        })
    }

    /// Charges steps to the budget, for work that is done even if the budget is exhausted.
    pub(super) fn charge(&self, steps: usize) {
        let _ = self.budget.spend(steps as u64);
    }

    pub(super) fn plan(&self, changes: &Changes) -> Result<Arc<Plan>, PlanError> {
        let changes = changes.without_losses();
        let mut last = self.last.borrow_mut();
        if let Some((_, plan)) = last.as_ref().filter(|(known, _)| *known == changes) {
            return Ok(plan.clone());
        }
        let plan = Arc::new(self.unchanged.with(&changes, self.platform)?);
        self.charge(30 * plan.units.len());
        self.kept.borrow_mut().clear();
        *last = Some((changes, plan.clone()));
        Ok(plan)
    }

    /// How many tasks of each kind the changes add.
    ///
    /// # Errors
    /// The same errors as [`Simulator::what_if`].
    pub fn grown(&self, changes: &Changes) -> Result<BTreeMap<Demand, i64>, PlanError> {
        let plan = self.plan(changes)?;
        let mut kinds = BTreeMap::new();
        for unit in plan.units.iter().filter(|unit| unit.to_come) {
            *kinds.entry(plan.demand(unit).clone()).or_default() += 1;
        }
        Ok(kinds)
    }

    /// Simulates all changes except the losses, and then all losses at once.
    ///
    /// # Errors
    /// If the cluster is too large to simulate, or a change names something that does not exist.
    pub fn what_if(&self, changes: &Changes, settings: &Settings) -> Result<Answer, PlanError> {
        let plan = self.plan(changes)?;
        // Losses apply to added machines too, for example if one is added to a rack that is then
        // lost.
        let lost = changes.lost(&plan.empty.machines)?;
        let (answer, steps) = self.losing(changes, &lost, settings)?;
        self.charge(steps);
        Ok(answer)
    }

    /// The cluster after all changes except losses.
    pub(super) fn cluster(
        &self,
        changes: &Changes,
        settings: &Settings,
    ) -> Result<Cluster, PlanError> {
        let plan = self.plan(changes)?;
        Ok(self.before_loss(&plan, changes, settings)?.cluster)
    }

    /// Simulates the changes together with the loss of the machines in `lost`, which must be
    /// sorted. Also returns how many computation steps the simulation of the loss took. These steps
    /// are not charged to the budget.
    pub(super) fn losing(
        &self,
        changes: &Changes,
        lost: &[usize],
        settings: &Settings,
    ) -> Result<(Answer, usize), PlanError> {
        let plan = self.plan(changes)?;
        let BeforeLoss {
            mut cluster,
            mut stages,
            refused,
            ..
        } = self.before_loss(&plan, changes, settings)?;
        if !lost.is_empty() {
            cluster.lose(lost)?;
            stages.push(at_rest(&mut cluster, "lost", settings)?);
        }
        let steps = cluster.steps as usize + 150 * plan.totals.len() + 5 * plan.units.len();
        let is_lost = |(machine, _)| lost.binary_search(&machine).is_ok();
        let hit = plan
            .units
            .iter()
            .filter(|one| one.home.is_some_and(is_lost));
        let (ended, hit): (Vec<&Unit>, Vec<&Unit>) = hit.partition(|unit| unit.ends);
        let mut notes = plan.notes.clone();
        let waits = stages[0].state.waits;
        if waits > 0 {
            let wait = by_number(&waits, "task waits", "tasks wait");
            notes.push(format!("{waits} {wait} before anything changes"));
        }
        let named: Vec<String> = changes.lose.iter().map(ToString::to_string).collect();
        let mut answer = Answer {
            lost: named.join(", "),
            hit: hit.len(),
            ended: ended.len(),
            seed: settings.seed,
            survives: false,
            stages,
            notes,
            refused,
            more_waiting: 0,
        };
        let before = &answer.best().applications;
        let after = &answer.after().applications;
        assert_eq!(before.len(), after.len(), "each state lists all of them");
        let each = before.iter().zip(after);
        answer.more_waiting = each
            .map(|(was, is)| is.waits.saturating_sub(was.waits))
            .sum();
        answer.survives = answer.more_waiting == 0 && answer.refused.is_empty();
        Ok((answer, steps))
    }

    fn before_loss(
        &self,
        plan: &Arc<Plan>,
        changes: &Changes,
        settings: &Settings,
    ) -> Result<BeforeLoss, PlanError> {
        let mut kept = self.kept.borrow_mut();
        if let Some(known) = kept.iter().find(|one| one.settings == *settings) {
            return Ok(known.clone());
        }
        let mut cluster = Cluster::start(plan, settings)?;
        let mut refused = configure(&mut cluster, &present_settings(plan), true);
        let mut stages = vec![at_rest(&mut cluster, "now", settings)?];
        if changes.without_losses() != Changes::default() {
            (plan.present..plan.totals.len()).try_for_each(|one| cluster.add_agent(one))?;
            if !changes.add.is_empty() {
                // New machines are offered as soon as they register, before anything else changes.
                (0..plan.frameworks.len()).for_each(|one| cluster.revive(one));
                cluster.cycle();
            }
            refused.extend(configure(&mut cluster, changes, false));
            let to_come = (0..plan.units.len()).filter(|one| plan.units[*one].to_come);
            to_come.for_each(|one| cluster.wait(one));
            stages.push(at_rest(&mut cluster, "changed", settings)?);
        }
        self.charge(std::mem::take(&mut cluster.steps) as usize);
        kept.retain(|one| one.settings.agent_order == settings.agent_order);
        kept.truncate(KEPT_MAX - 1);
        kept.push(BeforeLoss {
            settings: settings.clone(),
            cluster,
            stages,
            refused,
        });
        Ok(kept[kept.len() - 1].clone())
    }
}

fn at_rest(
    cluster: &mut Cluster,
    after: &'static str,
    settings: &Settings,
) -> Result<Stage, PlanError> {
    cluster.rest()?;
    let state = Arc::new(State::of(cluster, &settings.shapes));
    cluster.steps += (state.waiting.len() * state.machines) as u64;
    Ok(Stage { after, state })
}

/// Expresses the snapshot's current role weights and quotas as a set of changes from the defaults.
fn present_settings(plan: &Plan) -> Changes {
    let mut present = Changes::default();
    for (role, settings) in &plan.empty.roles.0 {
        if settings.weight_milli != 1000 {
            present.weights.push(WeightChange {
                role: role.to_string(),
                weight_milli: settings.weight_milli,
            });
        }
        if !settings.guarantees.is_empty() || !settings.limits.is_empty() {
            present.quotas.push(QuotaChange {
                role: role.to_string(),
                guarantees: settings.guarantees.clone(),
                limits: settings.limits.clone(),
            });
        }
    }
    present
}

/// Sets weights and quotas. Returns those that a master rejects, with the reasons.
fn configure(cluster: &mut Cluster, changes: &Changes, force: bool) -> Vec<String> {
    let mut refused = Vec::new();
    for weight in &changes.weights {
        let why = cluster.set_weight(weight).err();
        refused.extend(why.map(|why| format!("weight {weight}: {why}")));
    }
    for quota in &changes.quotas {
        let why = cluster.set_quota(quota, force).err();
        refused.extend(why.map(|why| format!("quota {quota}: {why}")));
    }
    refused
}
