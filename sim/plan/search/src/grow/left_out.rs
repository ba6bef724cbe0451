//! Tasks that cannot be placed, whatever is bought, and the reasons.

use crate::cluster::{Obstacle, Task, amount_alone, amount_in_words};
use crate::place::Placer;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::placement::{Amounts, Dimension, Free, Models, Shape};
use tepui_packing::fit::explain::obstacle_in_words;

/// Why an instance of a per-host daemon is left out.
pub const NO_HOST: &str = "it is a per-host daemon, and the hosts that lack it are full";

/// A group of tasks with the same resource requests that the plan cannot place on any machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// The resources that each task without a place requests.
    pub shape: Shape,
    /// The role and the application of one of the tasks without a place.
    pub of: (Arc<str>, Arc<str>),
    /// How many of these tasks could not be placed on any machine.
    pub tasks: usize,
    /// The name of one of the tasks that could not be placed.
    pub example: String,
    /// An explanation of why these tasks cannot be placed on any machine.
    pub why: String,
    /// A sentence for the user that names an attribute which the machine types would need so that
    /// these tasks can be placed. `None` if no such attribute was found.
    pub helps: Option<String>,
}

/// Records a task that is too large for every one of `rooms`, together with an explanation.
pub(super) fn add(all: &mut Vec<LeftOut>, task: &Task, rooms: &[Free], models: &[String]) {
    match all.iter_mut().find(|one| one.shape == task.shape) {
        Some(known) => known.tasks += 1,
        None => add_because(all, task, why(&task.shape, rooms, models)),
    }
}

/// Records a task that cannot be placed, with `why` as the reason.
pub(super) fn add_because(all: &mut Vec<LeftOut>, task: &Task, why: String) {
    let same = |one: &&mut LeftOut| one.shape == task.shape && one.why == why;
    match all.iter_mut().find(same) {
        Some(known) => known.tasks += 1,
        None => all.push(LeftOut {
            shape: task.shape,
            of: (Arc::clone(&task.role), Arc::clone(&task.application)),
            tasks: 1,
            example: task.name.clone(),
            why,
            helps: None,
        }),
    }
}

/// Explains why one more task cannot be placed: which rules exclude the machines with enough
/// capacity, or which resource is short on all machines.
pub(super) fn why_not(placer: &Placer<'_>, number: usize, models: &[String]) -> String {
    let free = placer.free();
    let shape = placer.shape(number);
    let roomy = (0..free.len()).filter(|place| free[*place].fits(shape));
    let obstacles = roomy.flat_map(|place| placer.obstacles(number, place));
    let reasons: BTreeSet<String> = obstacles.map(|obstacle| reason(&obstacle)).collect();
    if reasons.is_empty() {
        return why(shape, free, models);
    }
    let reasons: Vec<String> = reasons.into_iter().collect();
    format!(
        "there are machines with capacity, but {}",
        reasons.join(", and ")
    )
}

fn reason(obstacle: &Obstacle) -> String {
    match obstacle {
        Obstacle::Closed => "some take no more tasks".to_owned(),
        Obstacle::Reserved(resource) => {
            format!("what is free of {resource} is reserved for other roles")
        }
        Obstacle::Constraint(constraint) => format!("the constraint {constraint} forbids them"),
        Obstacle::Limit(..) => obstacle_in_words(obstacle),
        Obstacle::Short(resource) => format!("they have too little {resource}"),
        Obstacle::Model => "they have another GPU model".to_owned(),
    }
}

/// Explains why a shape fits on none of these machines. `models` has the names of the GPU models.
pub fn why(shape: &Shape, rooms: &[Free], models: &[String]) -> String {
    let any_model = Shape {
        models: Models::default(),
        ..*shape
    };
    if rooms.iter().any(|free| free.fits(&any_model)) {
        let wanted = models
            .iter()
            .enumerate()
            .filter(|(place, _)| shape.models.0 >> place & 1 == 1);
        let names: Vec<&str> = wanted.map(|(_, name)| name.as_str()).collect();
        return format!(
            "no machine with capacity has a GPU of model {}",
            names.join(" or ")
        );
    }
    let asked = Amounts::of_shape(shape);
    let most = |resource: Dimension| {
        let all = rooms.iter().map(|free| Amounts::of_free(free)[resource]);
        all.max().unwrap_or(0)
    };
    let mut all = Dimension::ALL.into_iter();
    match all.find(|resource| asked[*resource] > most(*resource)) {
        Some(resource) => format!(
            "it asks for {}, and no machine has more than {}",
            amount_in_words(resource, asked[resource]),
            amount_alone(resource, most(resource))
        ),
        None => "no machine has all of it at once".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::placement::Capacity;

    #[test]
    fn a_model_that_nobody_has_is_the_reason_and_not_the_size() {
        let room = Free::all_of(&Capacity {
            cpu_milli: 96_000,
            memory_mib: 1 << 19,
            gpus: 8,
            model: Models(1),
            ..Capacity::default()
        });
        let shape = Shape {
            cpu_milli: 8_000,
            gpus: 1,
            gpu_milli: 1_000,
            models: Models(0b110),
            ..Shape::default()
        };
        let models = ["T4", "A100", "H100"].map(String::from);
        let said = why(&shape, &[room], &models);
        assert_eq!(
            said,
            "no machine with capacity has a GPU of model A100 or H100"
        );
    }
}
