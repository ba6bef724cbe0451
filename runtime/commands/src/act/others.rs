//! Commands that change tasks, frameworks and offers.

use super::{Consent, change};
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::{exactly_one, nothing};
use crate::list::{ListRequest, first, term};
use crate::session::Session;
use crate::show::{frameworks, tasks};
use clap::Args;
use tepui_api::act::{Act, TaskName};
use tepui_api::view::OfferRow;

/// Flags of `tepui kill`.
#[derive(Clone, Debug, Default, Args)]
pub struct Kill {
    /// The tasks, each as a full or short ID, a name, or an app or a job with one running task. Use
    /// FRAMEWORK/TASK if several tasks have the same ID.
    #[arg(required = true, value_name = "TASK")]
    tasks: Vec<String>,
    /// Only match tasks of this framework (name or ID).
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub to: To,
}

/// Flags of commands that change one framework.
#[derive(Clone, Debug, Default, Args)]
pub struct OfFramework {
    /// The framework's full ID or name.
    framework: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub to: To,
}

/// Flags of `tepui forget-scheduler`.
#[derive(Clone, Debug, Default, Args)]
pub struct ForgetScheduler {
    /// service/NAME or cron/NAME, where NAME is the scheduler's --framework_name. Stop its
    /// instances and tear down its framework first.
    name: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub to: To,
}

/// Flags of `tepui rescind`.
#[derive(Clone, Debug, Default, Args)]
pub struct Rescind {
    /// The offer IDs, as listed by `tepui offers`.
    #[arg(required = true, value_name = "OFFER")]
    offers: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub to: To,
}

pub fn kill(session: &mut Session<'_, '_>, flags: &Kill) -> Result<(), Failure> {
    let mut found = Vec::new();
    for name in &flags.tasks {
        let task = tasks::exactly_one(session, name, flags.framework.as_deref())?;
        found.push(TaskName {
            framework: task.framework_id.to_string(),
            task: task.task_id.to_string(),
        });
    }
    change(session, &Act::Kill { tasks: found }, flags.consent).map(drop)
}

fn framework(session: &mut Session<'_, '_>, flags: &OfFramework) -> Result<String, Failure> {
    let framework = exactly_one(session, frameworks::FINDER, &flags.framework)?;
    Ok(framework.framework_id.to_string())
}

pub fn teardown(session: &mut Session<'_, '_>, flags: &OfFramework) -> Result<(), Failure> {
    let framework = framework(session, flags)?;
    change(session, &Act::Teardown { framework }, flags.consent).map(drop)
}

pub fn forget_filters(session: &mut Session<'_, '_>, flags: &OfFramework) -> Result<(), Failure> {
    let framework = framework(session, flags)?;
    change(session, &Act::ForgetFilters { framework }, flags.consent).map(drop)
}

pub fn forget_scheduler(
    session: &mut Session<'_, '_>,
    flags: &ForgetScheduler,
) -> Result<(), Failure> {
    let name = flags.name.clone();
    change(session, &Act::ForgetScheduler { name }, flags.consent).map(drop)
}

pub fn rescind(session: &mut Session<'_, '_>, flags: &Rescind) -> Result<(), Failure> {
    for id in &flags.offers {
        let filter = term("id", '=', id);
        let asked = ListRequest::first(&filter, 1);
        if first::<OfferRow>(session, "offers", &asked)?.1 == 0 {
            return Err(nothing("offer", "offers", id));
        }
    }
    change(
        session,
        &Act::Rescind {
            offers: flags.offers.clone(),
        },
        flags.consent,
    )
    .map(drop)
}
