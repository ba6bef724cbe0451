//! The suggestions for what to run next that several commands print.

use super::outputs::quoted;
use super::source::{Filling, Source};
use crate::report::Step;
use tepui_plan::input::Wanted;

pub(super) fn replay(input: &Source) -> Step {
    let what = "See which policy places the most tasks";
    Step::new(what, input.command("replay", None))
}

pub(super) fn fragmentation(input: &Source, filling: Option<&Filling>) -> Step {
    let what = "See what is idle but unusable, and where";
    Step::new(what, input.command("fragmentation", filling))
}

/// Suggests a command that simulates the loss of any one machine. `cluster` is the phrase by which
/// the suggestion refers to the cluster, such as "the cluster".
pub(super) fn lose_any(cluster: &str, input: &Source, filling: &Filling) -> Step {
    let what = format!("See whether {cluster} survives the loss of any machine");
    let command = input.command("what-if", Some(filling));
    Step::new(what, format!("{command} --lose-any host"))
}

/// The command that finds the cheapest machines with capacity for these tasks.
pub(super) fn buy(input: &Source, filling: &Filling, tasks: &[Wanted]) -> String {
    let mut command = input.command("grow", Some(filling)) + " --types types.yaml";
    for wanted in tasks {
        command += &format!(" --headroom-shape {}", quoted(&wanted.flag_with_count()));
    }
    command
}
