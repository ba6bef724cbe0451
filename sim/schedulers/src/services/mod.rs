//! Users of the service scheduler, and the checks of its promises:
//!
//! | promise | checked |
//! |---|---|
//! | `never-fewer-than-allowed` | at each kill: enough tasks that really passed checks remain |
//! | `never-more-than-allowed` | at each launch of an upgrade, and at each start of `/solo` |
//! | `no-needless-restart` | at each launch and kill: a task of the wanted build stays |
//! | `deployments-are-not-at-war` | no app has two; none is cancelled without force |
//! | `deployments-keep-their-order` | at each launch: the dependencies have served |
//! | `no-task-without-owner` | at each `ACCEPT`: the masters have stored the task |
//! | `acknowledged-changes-survive` | at each election, and between requests |
//! | `constraints-hold` | at each launch, and at the end |
//! | `volumes-are-kept` | at each `DESTROY`, and at each start of a process |
//! | `tasks-are-drained`, `failures-delay-launches` | in runs without faults |
//!
//! After the healing, the processes must become exactly those that are defined. After the removal
//! of all apps, no process and no entry may remain.

mod acknowledged;
mod apps;
mod decisions;
mod goal;
mod requests;
mod truth;
mod users;

pub(crate) use users::Deployers;

type Context<'a> = tepui_sim::replicated::Context<'a, tepui_services::Services>;
