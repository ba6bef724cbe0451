//! Plans and describes a drain in which the schedulers go first.

use super::{
    Plan, PlanFacts, PlannedAction, Surveyor, TIMEOUT_DEFAULT, some_of, without_scheduler,
};
use crate::act::preview::fingerprint;
use crate::act::{Act, Preview};
use crate::answer::Refusal;
use crate::query::start;
use crate::text::counted;
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{DrainMethod, DrainOrder, HostOrder};
use tepui_core::model::DrainConfig;
use tepui_packing::procedures::{DrainOutlook, Fate, Survey};

/// How long a drain without a timeout may take, besides its moves and its grace period. It covers
/// the longest `drainSeconds`.
const STOPS_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

/// Converts the ids of agents.
///
/// # Errors
/// If one is invalid.
pub fn agent_ids(ids: &[String]) -> Result<Vec<AgentId>, Refusal> {
    let missing = |id: &str| Refusal::Invalid(format!("There is no agent {}.", start(id, 80)));
    let each = ids
        .iter()
        .map(|id| AgentId::new(id).map_err(|_| missing(id)));
    each.collect()
}

pub(super) fn plan(act: &Act, facts: &PlanFacts, survey: Surveyor<'_>) -> Result<Plan, Refusal> {
    let Act::StartDrain {
        agents,
        grace,
        mark_gone,
        start_first,
        timeout,
        id: _,
    } = act
    else {
        unreachable!("the caller has matched the kind");
    };
    let mut agents = agent_ids(agents)?;
    agents.sort();
    agents.dedup();
    let config = DrainConfig {
        max_grace_period: grace.map(Duration::from_secs),
        mark_gone: *mark_gone,
    };
    let timeout = timeout.map(Duration::from_secs);
    let stops = STOPS_TIMEOUT.saturating_add(config.max_grace_period.unwrap_or_default());
    let mut moved = BTreeSet::new();
    let mut absent_scheduler = None;
    // A drain is possible without a prediction: every app then gets the full time.
    let survey = survey();
    let (preview, method, timeout) = if *start_first {
        let export = survey.as_ref().ok().map(|survey| &survey.export);
        let runs = export.and_then(|export| crate::act::fit::failing_runs(export, &agents));
        let mut outlook = outlook(survey, &agents);
        outlook.warnings.extend(runs);
        moved.extend(outlook.moved.iter().map(|(_, app)| app.clone()));
        absent_scheduler.clone_from(&outlook.absent_scheduler);
        let moves_timeout = timeout.unwrap_or(TIMEOUT_DEFAULT);
        let method = DrainMethod::StartFirst { moves_timeout };
        (
            of_outlook(&outlook),
            method,
            moves_timeout.saturating_add(stops),
        )
    } else if let Ok(survey) = &survey {
        let method = survey.routed_first(&agents);
        (of_routed(survey, &agents), method, timeout.unwrap_or(stops))
    } else {
        let without_capacity = Vec::new();
        let method = DrainMethod::RoutedFirst { without_capacity };
        (Preview::default(), method, timeout.unwrap_or(stops))
    };
    let is_same = |other: &HostOrder| {
        matches!(other, HostOrder::Drain(other) if other.agents == agents
            && other.config == config
            && discriminant(&other.method) == discriminant(&method))
    };
    if let Some(id) = facts.running(&is_same) {
        return Ok(Plan::continuing(preview, id));
    }
    if let Some(name) = absent_scheduler {
        return Err(without_scheduler(&name));
    }
    let order = HostOrder::Drain(DrainOrder {
        agents,
        method,
        config,
    });
    let mut plan = Plan::start(preview, order, timeout);
    if let PlannedAction::Start(new) = &mut plan.action {
        new.moved_apps.extend(moved);
    }
    Ok(plan)
}

/// The prediction for these agents, which is uncertain if there is no survey.
pub(super) fn outlook(survey: Result<Survey, String>, agents: &[AgentId]) -> DrainOutlook {
    match survey {
        Ok(survey) => survey.outlook(agents),
        Err(why) => DrainOutlook {
            uncertainty: Some(why),
            ..DrainOutlook::default()
        },
    }
}

/// What a plain drain adds to the preview of an immediate one. See [`merge`].
#[must_use]
pub fn of_routed(survey: &Survey, agents: &[AgentId]) -> Preview {
    let mut preview = Preview::default();
    preview
        .effects
        .extend(of_steps(&survey.awaited_steps(agents)));
    let apps = survey.routed_apps(agents);
    if !apps.is_empty() {
        let names = some_of(apps);
        preview.effects.push(format!(
            "First, the instances of {names} are moved if possible, and otherwise stopped once \
             they receive no more requests."
        ));
        preview.routed_apps = Some(names);
    }
    preview
}

/// The sentence about the running steps that a drain waits for.
pub(super) fn of_steps(steps: &BTreeSet<String>) -> Option<String> {
    let names = some_of(steps.iter().map(String::as_str));
    let count = counted(steps.len(), "running step");
    (!steps.is_empty()).then(|| format!("Waits for the end of {count} ({names})."))
}

const fn sentence(fate: Fate) -> &'static str {
    match fate {
        Fate::Moves => "Replaced first, and then stopped",
        Fate::LacksCapacity => "No other agent has capacity, so the command waits for",
        Fate::KilledFirst => "May stop first, because maximumOverCapacity is 0",
        Fate::HasVolume => "Stopped, and bound to a volume here (see `tepui volumes move`)",
        Fate::OnEveryAgent => "Stopped, because every agent runs its own instance",
        Fate::Foreign => "Stopped without a replacement, because they do not belong to an app",
    }
}

/// What happens to the tasks in a drain that starts the replacements first. See [`merge`].
#[must_use]
pub fn of_outlook(outlook: &DrainOutlook) -> Preview {
    let mut effects = Vec::from_iter(of_steps(&outlook.steps));
    for (fate, names) in &outlook.tasks {
        let count = counted(names.len(), "task");
        let names = some_of(names.iter().map(String::as_str));
        effects.push(format!("{}: {count} ({names}).", sentence(*fate)));
    }
    if !outlook.data.is_empty() {
        let names = some_of(outlook.data.iter().map(String::as_str));
        effects.push(format!("The data of {names} stays on the host."));
    }
    effects.extend(outlook.warnings.iter().cloned());
    if outlook.fits() == Some(false) {
        effects.push(String::from(
            "Does not fit: some tasks cannot start on another agent.",
        ));
    }
    if let Some(tasks) = &outlook.preempted {
        effects.push(format!("The replacements fit by stopping {tasks}."));
    }
    if let Some(why) = &outlook.uncertainty {
        effects.push(format!("Cannot tell whether the replacements fit. {why}"));
    }
    if let Some(name) = &outlook.absent_scheduler {
        effects.push(format!(
            "Warning: the scheduler {} is disconnected. Its tasks move only when it is back.",
            start(name, 80)
        ));
    }
    Preview {
        effects,
        fits: outlook.fits(),
        cannot_tell: outlook.uncertainty.is_some(),
        ..Preview::default()
    }
}

/// Turns the preview of an immediate drain into that of a safe one. `own` is the result of
/// [`of_outlook`] if `start_first` is set, and of [`of_routed`] otherwise.
pub fn merge(preview: &mut Preview, own: &Preview, start_first: bool) {
    let added = own.effects.len();
    if start_first {
        preview.effects = preview.effects_beyond_tasks().to_vec();
        preview.task_effects = Some(0);
        preview.fits = own.fits;
        preview.cannot_tell = own.cannot_tell;
        preview.room = None;
        preview.rehearse.clear();
    }
    preview.effects.splice(..0, own.effects.iter().cloned());
    preview.routed_apps.clone_from(&own.routed_apps);
    if let Some(count) = &mut preview.task_effects {
        *count += added;
    }
    if let Some((place, _)) = &mut preview.room {
        *place += added;
    }
    // The confirmation of a safe drain must not confirm an immediate one.
    preview.expect = fingerprint(&format!("{} {start_first}", preview.expect));
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_capacity::sample::{Access, Cluster, agent_id, app, group, with_mount};

    #[test]
    fn a_named_volume_is_not_listed_as_a_task() {
        let mut cluster = Cluster::new(&[4, 4]);
        let db = with_mount(app("/shop/db", 1, 1.0), "data", Access::Exclusive);
        cluster.deploy_on(&group("/shop", &[("data", 100)], &[db]), 0);
        let outlook = Survey::of(cluster.export())
            .unwrap()
            .outlook(&[agent_id(0)]);
        let bound = format!("{}: 1 task (/shop/db).", sentence(Fate::HasVolume));
        let effects = of_outlook(&outlook).effects;
        assert_eq!((effects.len(), &effects[0]), (3, &bound));
        assert_eq!(effects[1], "The data of /shop/data stays on the host.");
        assert!(effects[2].starts_with("Does not fit"), "{effects:?}");
    }
}
