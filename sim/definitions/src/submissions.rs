//! Prepares the `submit` steps of a scenario, and their assertions.

use crate::sources::unknown;
use tepui_core::model::CommandInfo;
use tepui_core::resources::Scalar;
use tepui_queue::{Submission, Template};
use tepui_sim::scenario::{Action, Scenario, Submit};
use tepui_sim_workloads::own::{SubmissionScript, Work};

pub(crate) fn script(scenario: &Scenario) -> Result<SubmissionScript, String> {
    let mut script = SubmissionScript::default();
    let mut names = Vec::new();
    for (index, step) in scenario.steps().enumerate() {
        let Action::Submit(submit) = &step.action else {
            continue;
        };
        let name = &submit.name;
        if name.is_empty() {
            return Err("`submit` needs a `name`".into());
        }
        if names.contains(name) {
            return Err(format!(
                "submit: two steps have the name '{name}': rename one, or repeat it with `every`"
            ));
        }
        names.push(name.clone());
        let work = work(submit).map_err(|why| format!("submit: {name}: {why}"))?;
        script.steps.insert(index, work);
    }
    for (name, expected) in &scenario.expect.submissions {
        if !names.contains(name) {
            return Err(unknown("submissions", name, &names));
        }
        script.expected.insert(name.clone(), *expected);
    }
    Ok(script)
}

fn work(submit: &Submit) -> Result<Work, String> {
    let behaviour = submit.behave.clone();
    if behaviour.runs_for.is_none() {
        return Err("say how long it takes, as in `behave: { runs_for: 1min }`".into());
    }
    if behaviour.has_keys_of_apps() {
        return Err("`behave` has only `runs_for`, `fails` and `stops_after` here".into());
    }
    let mut template = Template::default();
    // The behaviour replaces the command.
    template.spec.command = CommandInfo::shell("sleep infinity");
    template.spec.time_limit = submit.time_limit.map(|limit| limit.0);
    template.needs.cpus = Scalar::from_f64(submit.cpus).map_err(|why| format!("cpus: {why}"))?;
    template.needs.mem = Scalar::from_units(submit.mem);
    template.needs.gpus = submit.gpus;
    let mut submission = Submission::new(&submit.name, &submit.submitter, template);
    if let Some(array) = &submit.array {
        submission.array = Some(array.parse().map_err(|why| format!("array: {why}"))?);
    }
    submission.running_max = submit.running_max;
    submission.hosts = submit.hosts;
    submission.retries = submit.retries;
    submission.validate().map_err(|why| why.to_string())?;
    Ok(Work {
        submission,
        behaviour,
    })
}
