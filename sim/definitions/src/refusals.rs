//! Describes why the scheduler refuses the apps of a scenario.

use crate::sources::Source;
use tepui_apps::{Error, Problem};
use tepui_sim_workloads::own::refusal;

/// Formats the scheduler's error, replacing advice for operators with advice for scenario authors.
pub(crate) fn text(mut error: Error) -> String {
    if let Error::Invalid(problems) = &mut error {
        for problem in problems {
            if problem.message == Problem::VOLUMES_NEED_ROLE {
                let advice = "add `role: web` to the workload `apps`";
                problem.message = format!("Persistent volumes need a role: {advice}.");
            }
        }
    }
    refusal(&error)
}

/// Formats the error for a change that combines the apps of all `sources`. The message names the
/// first invalid source.
pub(crate) fn of_apps(sources: &[&Source], error: Error) -> String {
    if let [only] = sources {
        return only.error(&text(error));
    }
    if let Error::Invalid(problems) = &error
        && let Some((first, _)) = problems.first().and_then(Problem::in_list)
    {
        let listed = problems.iter().filter_map(Problem::in_list);
        let own = listed.filter(|(index, _)| *index == first);
        let own = Error::Invalid(own.map(|(_, problem)| problem).collect());
        return sources[first].error(&text(own));
    }
    text(error)
}
