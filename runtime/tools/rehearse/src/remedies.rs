//! What would help. Each remedy was tried in the simulator, or follows from where instances run.

use crate::change::Change;
use crate::runs::{Played, Player, Serving, Wrong};
use crate::strip::items_at;
use crate::words::{some, time};
use serde_json::{Value, json};
use std::time::Duration;
use tepui_core::placement::{Amounts, Dimension};
use tepui_page::text::counted;
use tepui_plan::cluster::amount_in_words;
use tepui_plan::cluster::roles::covers;
use tepui_services::UnreachableStrategy;

/// Each remedy is tried with this many of the seeds that went wrong.
pub const SEEDS_MAX: usize = 3;

/// How many agents are added, until that is enough.
const ADDED: [usize; 9] = [1, 2, 3, 4, 6, 8, 16, 32, 64];

/// Sentences about what would help. `failed` are runs that went wrong, the shown one first.
pub fn find(player: &Player<'_>, change: &Change, failed: &[&Played]) -> Vec<String> {
    let (run, failed) = (failed[0], &failed[..failed.len().min(SEEDS_MAX)]);
    let helps = |other: &Change| {
        failed.iter().all(|run| {
            // A remedy for a change that is never done need not also prevent a short outage.
            let is_better = |new: Played| match (new.wrong, &run.wrong) {
                (Some(Wrong::TooFew(id)), Some(Wrong::NotDone(_))) => {
                    run.apps.get(&id).is_some_and(|old| old.least < old.floor)
                        && other.removes_hosts()
                }
                (wrong, _) => wrong.is_none(),
            };
            !player.is_interrupted() && player.one(other, run.seed).is_ok_and(is_better)
        })
    };
    let is_stuck = matches!(run.wrong, Some(Wrong::NotDone(_) | Wrong::Failed(_)));
    let mut trials = of_definition(change, run, is_stuck);
    if is_stuck {
        trials.extend(fewer(change, run));
        trials.extend(without_limits(player, change));
        trials.extend(longer(player, change, run));
    }
    trials.extend(working_program(change));
    trials.extend(without_rivals(player, change));
    trials.retain(|(_, other)| helps(other));
    let agents = is_stuck.then(|| more_agents(player, change, run, &helps));
    let texts = trials.into_iter().map(|(text, _)| text);
    let tried = |text| format!("{text} (tried in {}).", counted(failed.len(), "run"));
    let mut found: Vec<String> = texts.chain(agents.flatten()).map(tried).collect();
    found.extend(spread(player, change, run));
    found
}

/// The apps that do not have all their instances at the end of a run.
fn short(run: &Played) -> impl Iterator<Item = (&String, &Serving)> {
    run.apps
        .iter()
        .filter(|(_, serving)| serving.at_end < serving.wanted)
}

/// As many instances as there was room for, if one app is scaled.
fn fewer(change: &Change, run: &Played) -> Option<(String, Change)> {
    let (id, serving) = short(run).find(|(id, _)| change.scale.iter().any(|one| one.0 == **id))?;
    let (mut other, count) = (change.clone(), serving.at_end);
    other.scale.iter_mut().find(|one| one.0 == *id)?.1 = count;
    other.after.get_mut(id)?.instances = count;
    (count > serving.before).then(|| (format!("Scale {id} to {count} instead"), other))
}

/// Other settings, if one definition is deployed and it is no group.
fn of_definition(change: &Change, run: &Played, is_stuck: bool) -> Vec<(String, Change)> {
    let mut trials = Vec::new();
    let read = |definition: &Value| tepui_definitions::apps(definition).ok()?.pop();
    let (app, definition) = match (
        change.definitions.first().and_then(read),
        &change.definitions[..],
    ) {
        (Some(app), [definition]) if definition["apps"].is_null() => (app, definition),
        _ => return trials,
    };
    let mut with = |text: String, key: &str, value: Value| {
        let mut other = change.clone();
        other.definitions[0][key] = value;
        let edited = read(&other.definitions[0]);
        other
            .after
            .extend(edited.map(|app| (app.id.to_string(), app)));
        trials.push((text, other));
    };
    let slowest = change.programs.healthy_after[1];
    let grace = 2 * slowest.as_secs().max(1);
    if app.health_checks.is_empty() {
        let text = "Add a health check, so that old instances stay until new ones serve";
        let check = json!({ "protocol": "COMMAND", "command": { "value": "check" },
            "gracePeriodSeconds": grace.max(300) });
        with(text.into(), "healthChecks", json!([check]));
    } else if app
        .health_checks
        .iter()
        .any(|one| one.grace_period < slowest)
    {
        let mut checks = definition["healthChecks"].clone();
        (items_at(&mut checks, "").iter_mut())
            .for_each(|one| one["gracePeriodSeconds"] = grace.into());
        let text = format!("Set gracePeriodSeconds of its health checks to {grace}");
        with(text, "healthChecks", checks);
    }
    // The other settings lower the number that must serve. That is no remedy for too few.
    let count = app.instances as usize;
    if is_stuck && count > 0 && app.upgrade.min_healthy(count) == count {
        let percent = (count - 1) * 100 / count;
        let (share, least) = (percent as f64 / 100.0, (count * percent).div_ceil(100));
        let text = format!(
            "Set upgradeStrategy.minimumHealthCapacity to {share}, so that an old instance ends \
             first; {least} of {count} then serve"
        );
        let over = app.upgrade.maximum_over_capacity.to_f64();
        let strategy = json!({ "minimumHealthCapacity": share, "maximumOverCapacity": over });
        with(text, "upgradeStrategy", strategy);
    }
    let served = run.apps.get(app.id.as_str()).map_or(0, |one| one.at_end);
    if is_stuck && (1..app.instances).contains(&served) {
        with(
            format!("Set instances to {served}"),
            "instances",
            served.into(),
        );
    }
    trials
}

/// While a broken program occupies the only free room, the scheduler reports a lack of room.
fn working_program(change: &Change) -> Option<(String, Change)> {
    let mut other = change.clone();
    let programs = &mut other.programs;
    let is_broken =
        std::mem::take(&mut programs.never_healthy) | programs.crashes_after.take().is_some();
    is_broken.then(|| {
        (
            "Deploy a version that works: nothing else is in the way".into(),
            other,
        )
    })
}

fn without_rivals(player: &Player<'_>, change: &Change) -> Option<(String, Change)> {
    let mut other = change.clone();
    let rivals = some(&change.rivals(player.twin));
    let text = format!("Scale {rivals} down to the instances that run, until the change is done");
    std::mem::take(&mut other.has_rivals).then_some((text, other))
}

fn without_limits(player: &Player<'_>, change: &Change) -> Option<(String, Change)> {
    let twin = player.twin;
    let (role, _) = twin.snapshot.roles.0.iter().find(|(role, settings)| {
        !settings.limits.is_empty() && twin.roles.iter().flatten().any(|own| covers(role, own))
    })?;
    let other = Change {
        is_unlimited: true,
        ..change.clone()
    };
    Some((
        format!("Lift the limit of role {role}, which keeps offers too small; see `tepui quota`"),
        other,
    ))
}

/// More time, if the change may only be slow. Long runs are costly, so this is not always tried.
fn longer(player: &Player<'_>, change: &Change, run: &Played) -> Option<(String, Change)> {
    let delays = short(run).filter_map(|(id, _)| match player.twin.apps.get(id)?.app.unreachable {
        UnreachableStrategy::Enabled { inactive_after, .. } => Some(inactive_after),
        UnreachableStrategy::Disabled => None,
    });
    let delay = delays
        .filter(|_| !change.losses.is_empty())
        .max()
        .unwrap_or_default();
    let is_slow = run.last_change > change.within / 2 || change.within < Duration::from_secs(300);
    let within = (change.within * 4)
        .max(Duration::from_secs(300))
        .max(delay * 2);
    let text = format!("Wait longer: it is done within {}", time(within));
    let is_worth = (is_slow || delay > change.within / 2) && within.as_secs() <= 24 * 3600;
    is_worth.then(|| {
        (
            text,
            Change {
                within,
                ..change.clone()
            },
        )
    })
}

fn more_agents(
    player: &Player<'_>,
    change: &Change,
    run: &Played,
    helps: &dyn Fn(&Change) -> bool,
) -> Option<String> {
    let twin = player.twin;
    let machines = &twin.snapshot.machines;
    // An agent that has an instance satisfies the constraints on attributes.
    let ids = short(run).map(|(id, _)| id).chain(change.after.keys());
    let first = ids.filter_map(|id| twin.apps.get(id)).next();
    let homes: Vec<usize> = first
        .iter()
        .flat_map(|service| twin.homes(service))
        .collect();
    let model = (0..machines.len()).rev().max_by_key(|one| {
        let size = Amounts::of_capacity(&machines[*one].capacity).to_array();
        (homes.contains(one), !change.removes(*one, run.seed), size)
    })?;
    let with = |count| Change {
        added: (model, count),
        ..change.clone()
    };
    // One agent for each instance is the most that can help. If it does not, fewer do not either.
    let most = run
        .apps
        .values()
        .map(|serving| serving.wanted as usize)
        .sum::<usize>();
    let most = most.clamp(1, ADDED[ADDED.len() - 1]);
    if !helps(&with(most)) {
        return None;
    }
    let mut fewer = ADDED.into_iter().filter(|count| *count < most);
    let count = fewer.find(|count| helps(&with(*count))).unwrap_or(most);
    let amounts = Amounts::of_capacity(&machines[model].capacity);
    let [cpus, mem] =
        [Dimension::Cpu, Dimension::Memory].map(|one| amount_in_words(one, amounts[one]));
    let (agents, host) = (counted(count, "agent"), machines[model].host());
    Some(format!("Add {agents} like {host}, with {cpus} and {mem}"))
}

/// For an app that has all its instances on the hosts that go.
fn spread(player: &Player<'_>, change: &Change, run: &Played) -> Option<String> {
    let twin = player.twin;
    let (id, _) = run.apps.iter().find(|(id, serving)| {
        let service = twin.apps.get(*id).filter(|_| serving.least < serving.floor);
        service.is_some_and(|one| twin.homes(one).all(|home| change.removes(home, run.seed)))
    })?;
    Some(match twin.running(id) {
        0 => return None,
        1 => format!("Run a second instance of {id} on another host first: its only one is there."),
        all => format!("Run an instance of {id} elsewhere first: all {all} are there."),
    })
}
