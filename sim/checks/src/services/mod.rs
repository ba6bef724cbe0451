//! Simulated users of the app scheduler, and the checks of its invariants:
//!
//! | invariant | checked |
//! |---|---|
//! | `never-fewer-than-allowed` | at each kill: enough tasks that really passed checks remain |
//! | `crashes-replace-nothing` | at each kill and success: unchecked new tasks have lasted |
//! | `never-more-than-allowed` | at each launch in a rolling update, and each start of `/solo` |
//! | `no-needless-restart` | at each launch and kill: a task of the wanted build stays |
//! | `deployments-are-not-at-war` | no app has two; none is cancelled without force |
//! | `deployments-keep-their-order` | at each launch: the dependencies have been ready |
//! | `deployments-end-when-done` | at each success: new tasks were ready, old ones have exited |
//! | `no-task-without-owner` | at each `ACCEPT`: the masters have stored the task |
//! | `acknowledged-changes-survive` | at each election, and between requests |
//! | `constraints-hold` | at each launch, and at the end |
//! | `ports-are-exclusive` | at each start of a process; service ports between requests |
//! | `volumes-are-kept` | at each `ACCEPT`, and at each start of a process |
//! | `unreachable-tasks-get-their-time` | in runs in which only agents fail |
//! | `tasks-are-drained`, `failures-delay-launches` | in runs without faults |
//! | `unhealthy-tasks-are-replaced` | at each probe, in runs without faults |
//! | `a-new-leader-continues` | at random moments: a restored scheduler has the same state |
//! | `nothing-is-early` | at each timeout, probe, kill, failed deployment and promotion |
//! | `nothing-is-late` | whenever the leader is idle: none of these is overdue |
//! | `nothing-is-late` | at random moments: re-examining all apps decides nothing |
//! | `waits-are-explained` | whenever it is idle: an app that lacks instances shows a reason |
//! | `instances-are-kept` | whenever it is idle: missing tasks are queued, and none is surplus |
//! | `requests-achieve-their-purpose` | at each response, against a model of the definitions |
//! | `kills-follow-the-selection` | at each kill of a surplus or an outdated task |
//! | `events-tell-the-state` | whenever it is idle, in runs in which only agents fail |
//! | `failures-are-shown` | at each crash, in runs without faults |
//!
//! The `adaptive` setting adds [further requests and invariants](adaptive). The `experiments`
//! setting adds [experiments] on individual documented rules, with exact times.
//!
//! After all faults are healed, the running processes must converge to exactly those that are
//! defined. After all apps are removed, no process and no entry may remain.

mod acknowledged;
mod adaptive;
mod apps;
mod bench;
mod continuity;
mod deadlines;
mod decisions;
mod delays;
mod effects;
mod events;
mod experiments;
mod goal;
mod groups;
mod instances;
mod outages;
mod placement;
mod pods;
mod requests;
mod scene;
mod timeouts;
mod truth;
mod users;
mod volumes;
mod words;

pub(crate) use users::Deployers;

type Context<'a> = tepui_sim::replicated::Context<'a, tepui_apps::Services>;

/// The result of a check. The error holds the name of the violated invariant, and what was found.
type Verdict = Result<(), (&'static str, String)>;

fn enforce(cx: &mut Context<'_>, verdict: Verdict) {
    if let Err((promise, found)) = verdict {
        cx.violate(promise, found);
    }
}
