//! Slow queries: why something is pending, and how many more tasks fit.

mod claims;
mod limited;
mod remedies;
mod shape;

use super::mirror::copy::of_quantities;
use crate::http::master::MasterHttp;
use shape::{like, of_resources, of_text};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::model::{Cluster, Family, Framework, FrameworkState, Task, TaskState};
use tepui_api::text::ended;
use tepui_api::view::{Cause, Fit, Shape, Stops, Why, WhyQuestion, WrongAgents, arguments};
use tepui_core::allocator::{Cause as CoreCause, Explanation, Finding, Wanted};
use tepui_core::ids::FrameworkId;
use tepui_core::resources::Role;
use tepui_core::time::Wall;
use tepui_core::words::{by_number, counted};
use tepui_core_master::leading::Waiting;
use tepui_packing::fit::explain::{fit_now, in_the_way};
use tepui_process::access::Caller;
use tepui_process::http::client;
use tokio::sync::Semaphore;

/// The largest task count in a query about how many tasks fit.
const COUNT_MAX: u64 = 1_000_000;

/// The longest time that a query waits for its turn while other queries are running.
const TURN_MAX: Duration = Duration::from_secs(10);

/// A query about why something is waiting for resources, after the names in it have been looked up
/// in the cluster.
struct ResolvedQuestion {
    waiting: Waiting,
    /// The display name of the framework, role or app that the query is about.
    asked: String,
    framework: Option<Framework>,
    /// The app's newest task.
    newest: Option<Task>,
}

/// Explains why a framework, a role or an app is waiting for resources.
pub(crate) async fn why(
    master: &MasterHttp,
    caller: &Caller,
    question: &WhyQuestion,
) -> Result<Why, String> {
    let seen = limited::Seen::new(&master.mirror, caller, question).await?;
    let read = seen.read(|cluster| resolve(cluster, question));
    let resolved = read.ok_or_else(lost)??;
    let waiting = &resolved.waiting;
    let subject = claims::Subject {
        framework_id: waiting.framework_id.as_ref().map(FrameworkId::as_str),
        role: waiting.role.as_str(),
        wanted: waiting
            .wanted
            .as_ref()
            .map(|wanted| of_quantities(&wanted.amounts)),
        is_whole: question.app.is_empty() && question.shape.is_empty(),
    };
    let read = seen.read(|cluster| {
        let now = super::now();
        let own = claims::own(&subject, cluster, now);
        (own, claims::held_for_others(&subject, cluster, now))
    });
    let (first, held) = read.ok_or_else(lost)?;
    let mut why = by_allocator(master, &seen, resolved, held).await?;
    why.causes.splice(..0, first);
    Ok(why)
}

fn lost() -> String {
    String::from("No master leads. Try again in a moment.")
}

/// The allocator's answer. `held` is added if the task fits on no agent, because the allocator
/// counts held capacity as used.
async fn by_allocator(
    master: &MasterHttp,
    seen: &limited::Seen<'_>,
    resolved: ResolvedQuestion,
    held: Option<Cause>,
) -> Result<Why, String> {
    let ResolvedQuestion {
        waiting,
        asked,
        framework,
        newest,
    } = resolved;
    let mut causes: Vec<Cause> = newest.iter().map(state_of).collect();
    let runs = newest
        .as_ref()
        .is_none_or(|task| task.state == TaskState::Running);
    let asks_for_more = newest
        .as_ref()
        .zip(framework.as_ref())
        .is_none_or(|(task, framework)| !framework.suppressed.contains(&task.role));
    if !runs || !asks_for_more {
        return Ok(Why {
            asked,
            causes,
            ..Why::default()
        });
    }
    let has_shape = waiting.wanted.is_some();
    let clock = master.clock;
    let explained = master.node.inspect(move |node| {
        let now = clock.now();
        Some((node.leading()?.explain(&waiting, now), now.wall))
    });
    let (explanation, now) = explained.await.flatten().ok_or_else(lost)?;
    let explanation = explanation.ok_or("This framework has ended.")?;
    let is_suppressed = matches!(explanation.main().cause, CoreCause::Suppressed { .. });
    if is_suppressed
        && let Some(framework) = framework.as_ref()
        && let Some(cause) = seen.read(|all| has_all(framework, all)).flatten()
    {
        causes.push(cause);
        return Ok(Why {
            asked,
            causes,
            ..Why::default()
        });
    }
    let ready = explanation.agents_ready;
    let agents = explanation.agents;
    let is_stopped = explanation.findings.iter().any(|found| found.stops_all);
    if has_shape && ready > 0 && !is_stopped {
        causes.push(would_start(newest.is_some(), ready, agents));
    } else {
        let shown = |all: &Cluster| in_order(&explanation, framework.as_ref(), has_shape, all, now);
        let found = seen.read(shown).ok_or_else(lost)?;
        if ready == 0 {
            causes.extend(held);
        }
        causes.extend(found.into_iter().map(|cause| seen.without_others(cause)));
    }
    let offers = framework.as_ref().map(|framework| &framework.offers);
    Ok(Why {
        asked,
        waits_since: match newest {
            None => offers.and_then(|offers| offers.last_offered_at),
            Some(_) => None,
        },
        causes,
        ruled_out: ruled_out(&explanation, has_shape),
        is_asking: false,
    })
}

/// The explanation for a framework that has suppressed offers: it probably has all the tasks that
/// it needs. `None` if it has no running task.
fn has_all(framework: &Framework, cluster: &Cluster) -> Option<Cause> {
    let tasks = cluster.tasks().of_framework(&framework.id);
    let known = tasks.filter(|task| cluster.silent_agent_of(task).is_none());
    let running = known.filter(|task| task.state == TaskState::Running);
    let name = &framework.name;
    let running = running.count();
    (running > 0).then(|| Cause {
        id: String::from("B3"),
        stops: Stops::All,
        text: format!(
            "{name} wants no more offers, and {running} of its tasks {}. Probably it has all that \
             it needs.",
            by_number(&running, "runs", "run")
        ),
        agents: 0,
        remedies: Vec::new(),
    })
}

fn would_start(is_another: bool, ready: usize, agents: usize) -> Cause {
    let what = if is_another { "One more" } else { "It" };
    Cause {
        id: String::from("G1"),
        stops: Stops::Some,
        text: format!(
            "{what} would start now: {ready} of {} {} capacity for it.",
            counted(&agents, "agent"),
            by_number(&ready, "has", "have")
        ),
        agents: 0,
        remedies: Vec::new(),
    }
}

/// Lists all findings of `explanation` as causes, each with its remedies. The main finding comes
/// first.
fn in_order(
    explanation: &Explanation,
    waiting: Option<&Framework>,
    has_shape: bool,
    cluster: &Cluster,
    now: Wall,
) -> Vec<Cause> {
    let main = explanation.main();
    // A finding that only says that there is no obstacle is not an additional cause.
    let is_other = |other: &&Finding| *other != main && other.cause.code() != "G1";
    let others = explanation.findings.iter().filter(is_other);
    let each = std::iter::once(main).chain(others).map(|found| {
        let is_of_ports = matches!(found.cause, CoreCause::Ports);
        let all = found.remedies.iter().flat_map(|remedy| match is_of_ports {
            true => remedies::for_ports(remedy, waiting, cluster),
            false => remedies::shown(remedy, waiting, cluster),
        });
        let is_of_disks = matches!(found.cause, CoreCause::SetAside { full: 1.., .. });
        let disks = is_of_disks.then(|| remedies::for_disks(cluster)).flatten();
        let is_of_list = matches!(found.cause, CoreCause::SetAside { unlisted: 1.., .. });
        let list = is_of_list.then(remedies::for_whitelist);
        Cause {
            remedies: disks.into_iter().chain(list).chain(all).collect(),
            ..cause(explanation, found, has_shape, now)
        }
    });
    each.collect()
}

/// The checks that found no problem. If the query has no shape (the resources of one task), the
/// checks that need a shape did not run, and are left out.
fn ruled_out(explanation: &Explanation, has_shape: bool) -> Vec<String> {
    let found: BTreeSet<&str> = explanation
        .findings
        .iter()
        .filter_map(|one| words(one.cause.code()))
        .collect();
    let was_checked = |code: &&str| match *code {
        // The order of frameworks matters only if there is something to offer.
        "C3" => explanation.agents_ready > 0,
        "C1" | "C2" | "D2" | "E1" | "E2" | "E3" | "E4" | "E5" => has_shape,
        _ => true,
    };
    let mut checks: Vec<String> = explanation
        .ruled_out()
        .filter(was_checked)
        .filter_map(words)
        .filter(|one| !found.contains(one))
        .map(str::to_owned)
        .collect();
    checks.dedup();
    checks
}

/// A short label for the check with this code.
fn words(code: &str) -> Option<&'static str> {
    Some(match code {
        "A3" | "A4" => "agents that are away or set aside",
        "B1" | "B2" => "its scheduler",
        "B3" => "suppressed offers",
        "B5" => "its own unanswered offers",
        "B6" => "its filters",
        "B7" => "failed launches",
        "B8" | "B9" | "B10" => "missing capabilities",
        "B11" => "its offer constraints",
        "C1" => "quota",
        "C2" => "guarantees of others",
        "C3" => "frameworks that come first",
        "D2" => "reservations",
        "D4" => "unanswered offers of others",
        "E1" | "E2" | "E3" => "too little on each agent",
        "E4" => "ports",
        "E5" => "GPU models",
        _ => return None,
    })
}

/// Converts one of the allocator's findings about why a framework is waiting to the `Cause` that
/// the web UI shows. Its list of remedies is left empty.
fn cause(explanation: &Explanation, found: &Finding, has_shape: bool, now: Wall) -> Cause {
    Cause {
        id: found.cause.code().to_owned(),
        stops: match found.stops_all {
            true => Stops::All,
            false => Stops::Some,
        },
        text: match found.cause {
            CoreCause::Filtered { .. } if !has_shape => format!(
                "{} Schedulers refuse offers that are too small for their tasks: use --shape to \
                 check whether that is the cause.",
                explanation.sentence(found, now)
            ),
            _ => explanation.sentence(found, now),
        },
        agents: found.agents,
        remedies: Vec::new(),
    }
}

/// Looks up the app, or the framework and role, that a question about waiting tasks refers to by
/// name.
fn resolve(cluster: &Cluster, question: &WhyQuestion) -> Result<ResolvedQuestion, String> {
    if !question.app.is_empty() {
        return of_task(cluster, &question.app);
    }
    let framework = match question.framework.as_str() {
        "" => only_one(cluster, &question.role),
        name => Some(framework(cluster, name)?),
    };
    let role = match (question.role.as_str(), framework) {
        ("", Some(framework)) => framework.roles.first().map_or("*", |role| &**role),
        ("", None) => "*",
        (role, _) => role,
    };
    let wanted = match question.shape.as_str() {
        // If the query does not specify a task's resources, assume that the framework wants more
        // tasks like its existing ones.
        "" => framework.and_then(|framework| {
            if !framework.asks_for.is_empty() {
                return of_resources(&framework.asks_for).ok();
            }
            let tasks = cluster.tasks().of_framework(&framework.id);
            let newest = tasks.max_by_key(|task| task.changed_at);
            newest.map(like)
        }),
        shape => Some(of_text(shape)?),
    };
    let asked = match (framework, question.shape.as_str()) {
        (Some(framework), "") if framework.roles.len() > 1 => {
            format!("{} in role {role}", cluster.framework_name(&framework.id))
        }
        (Some(framework), "") => cluster.framework_name(&framework.id).to_string(),
        (Some(framework), shape) => format!("{shape} of {}", cluster.framework_name(&framework.id)),
        (None, "") => format!("a new framework in role {role}"),
        (None, shape) => format!("{shape} in role {role}"),
    };
    Ok(ResolvedQuestion {
        waiting: waiting(framework, role, wanted)?,
        asked,
        framework: framework.cloned(),
        newest: None,
    })
}

/// The framework that has `role`, if there is exactly one. A question about the role is then a
/// question about that framework.
fn only_one<'a>(cluster: &'a Cluster, role: &str) -> Option<&'a Framework> {
    let role = cluster.roles().get(role)?;
    match &role.frameworks[..] {
        [one] => cluster.framework(one),
        _ => None,
    }
}

fn waiting(
    framework: Option<&Framework>,
    role: &str,
    wanted: Option<Wanted>,
) -> Result<Waiting, String> {
    let framework_id = framework.map(|framework| FrameworkId::new(&framework.id));
    Ok(Waiting {
        framework_id: framework_id
            .transpose()
            .map_err(|error| error.to_string())?,
        role: Role::new(role).map_err(|error| format!("'{role}' is not a valid role: {error}."))?,
        wanted,
    })
}

/// Finds a framework by its ID, or by its name if exactly one active framework has that name.
fn framework<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Framework, String> {
    if let Some(framework) = cluster.framework(name) {
        return Ok(framework);
    }
    let all = cluster.frameworks().values();
    let living = all.filter(|framework| framework.state != FrameworkState::Ended);
    let same: Vec<&Framework> = living
        .filter(|framework| &*framework.name == name)
        .collect();
    match same[..] {
        [one] => Ok(one),
        [] => Err(format!("There is no framework {name}.")),
        _ => {
            let ids: Vec<&str> = same.iter().map(|framework| &*framework.id).collect();
            let ids = ids.join(", ");
            Err(format!(
                "Several frameworks have the name {name}: use one of the ids {ids}."
            ))
        }
    }
}

/// Builds the query about why one more task would have to wait. `name` is a task ID or an app; the
/// task with that ID, or the app's newest task, is used as the template.
fn of_task(cluster: &Cluster, name: &str) -> Result<ResolvedQuestion, String> {
    let same = cluster
        .tasks()
        .iter()
        .filter(|task| &*task.id == name || task.app() == name);
    let newest = same.max_by_key(|task| task.changed_at);
    let task = newest.ok_or_else(|| format!("There is no task or app {name}."))?;
    let framework = cluster.framework(&task.framework_id);
    let mut newest = task.clone();
    if let Some(agent) = cluster.silent_agent_of(task) {
        newest.state = TaskState::Unknown;
        newest.changed_at = agent.since;
        newest.statuses = Arc::default();
    }
    Ok(ResolvedQuestion {
        waiting: waiting(framework, &task.role, Some(like(task)))?,
        asked: task.app().to_owned(),
        framework: framework.cloned(),
        newest: Some(newest),
    })
}

/// Describes a task's state. The task was already launched, so it is not waiting for an offer.
fn state_of(task: &Task) -> Cause {
    let id = &task.id;
    let at = task.changed_at.near(super::now());
    let newest = task.explanation();
    let message = newest.map_or("", |status| &*status.message);
    let text = match task.state.family() {
        Family::Running => format!("Task {id} has been running since {at}. Nothing is waiting."),
        Family::Coming => format!("Task {id} has been starting since {at}. {message}"),
        Family::Ending => format!("Task {id} is being killed since {at}."),
        Family::Over if task.state == TaskState::Killed => {
            format!("Task {id} was killed at {at}: {message}")
        }
        Family::Over => format!("Task {id} finished at {at}."),
        Family::Bad => format!("Task {id} failed at {at}: {message}"),
        Family::Unseen if task.state == TaskState::Unknown && newest.is_none() => {
            format!(
                "The state of task {id} is unknown: its agent has been unresponsive since \
                     {at}."
            )
        }
        Family::Unseen => format!("Task {id} has been out of contact since {at}: {message}"),
    };
    let remedies = match task.state.family() {
        Family::Bad => vec![tepui_api::view::Remedy {
            text: String::from("Read its last output."),
            command: (arguments("logs", id, &["--stderr"]).into_iter())
                .map(str::to_owned)
                .collect(),
        }],
        _ => Vec::new(),
    };
    Cause {
        id: String::from("F3"),
        stops: Stops::All,
        text: ended(&text),
        agents: 0,
        remedies,
    }
}

/// Limits concurrent queries, because each one reads the whole state and occupies a thread.
static FITTING: Semaphore = Semaphore::const_new(2);

/// Runs the planner to find out how many tasks with the given resource requests fit in the cluster.
pub(crate) async fn fit(master: &MasterHttp, shape: &Shape) -> Result<Fit, String> {
    let turn = tokio::time::timeout(TURN_MAX, FITTING.acquire()).await;
    let _turn = turn.map_err(|_| "Too many such queries are running. Try again in a moment.")?;
    let count = shape.count.clamp(1, COUNT_MAX);
    let wanted = format!("{},count={count}", shape.shape).parse()?;
    let address = master
        .mirror
        .read(|cluster| cluster.about.address.to_string())
        .unwrap_or_default();
    let runtime = tokio::runtime::Handle::current();
    let planning = tepui_spawn::spawn_blocking(move || {
        let ask = |address: &str, path: &str| {
            let answer = runtime
                .block_on(client::get(address, path))
                .map_err(|error| error.to_string())?;
            Ok(answer.body.to_vec())
        };
        fit_now(&address, &wanted, "*", &ask).map_err(|error| error.to_string())
    });
    let found = planning.await.map_err(|error| error.to_string())??;
    let found = found.ok_or("There are no agents.")?;
    let fits = |number: i64| u64::try_from(number).unwrap_or(0);
    let obstacles = in_the_way(&found).into_iter();
    Ok(Fit {
        shape: shape.shape.clone(),
        wanted: count,
        fits: fits(found.fit),
        by_totals: fits(found.by_totals),
        in_the_way: obstacles
            .map(|(reason, agents)| WrongAgents {
                reason,
                agents: agents as u64,
            })
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_api::sample;

    #[test]
    fn questions_name_existing_things() {
        let cluster = sample::cluster(sample::Size::Small);
        let task = cluster.tasks().iter().next().unwrap();
        let ask = |question: WhyQuestion| resolve(&cluster, &question);
        let of = |app: &str| WhyQuestion {
            app: app.to_owned(),
            ..WhyQuestion::default()
        };
        let understood = ask(of(&task.id)).unwrap();
        let wanted = understood.waiting.wanted.unwrap();
        assert_eq!(wanted.amounts.milli("cpus"), task.resources.cpus);
        assert!(ask(of("no such app")).is_err());
        let shape = |shape: &str| WhyQuestion {
            shape: shape.to_owned(),
            ..WhyQuestion::default()
        };
        let understood = ask(shape("cpus=1.5,mem=64")).unwrap();
        assert_eq!(understood.asked, "cpus=1.5,mem=64 in role *");
        let wanted = understood.waiting.wanted.unwrap();
        assert_eq!(wanted.amounts.milli("cpus"), 1_500);
        assert!(ask(shape("core=1")).err().unwrap().contains("for example"));
    }
}
