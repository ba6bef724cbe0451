//! Tables of the states of a simulated cluster.

use super::Columns;
use super::words::joined;
use tepui_render::{Cell, Table};
use tepui_what_if::{Answer, RoleState, State};

/// The report's tables for the result of one what-if simulation.
#[must_use]
pub fn tables(answer: &Answer) -> Vec<Table> {
    let stages = Columns::of(&answer.stages)
        .with("", |one| one.after)
        .with("machines", |one| one.state.machines)
        .with("tasks run", |one| one.state.runs)
        .with("tasks wait", |one| one.state.waits)
        .with("fragments %", |one| match one.state.frag_pct {
            Some(percent) => Cell::number(percent, 2),
            None => Cell::from("-"),
        });
    let before = answer.before();
    let after = answer.after();
    let mut tables = vec![stages.table(), roles(before, after)];
    if !after.headroom.is_empty() {
        let headroom = Columns::of(before.headroom.iter().zip(&after.headroom))
            .with("how many more fit", |(before, _)| before.shape.clone())
            .with("before", |(before, _)| before.fit_more)
            .with("after", |(_, after)| after.fit_more);
        tables.push(headroom.table());
    }
    tables
}

fn roles(before: &State, after: &State) -> Table {
    let was = |now: &RoleState| before.roles.iter().find(|was| was.role == now.role);
    let share =
        |of: Option<&RoleState>| Cell::number(of.map_or(0.0, |of| of.dominant_share_pct), 1);
    Columns::of(&after.roles)
        .with("role", |role| role.role.clone())
        .with("weight", |role| Cell::number(role.weight, 1))
        .with("run before", |role| was(role).map_or(0, |was| was.runs))
        .with("run after", |role| role.runs)
        .with("wait before", |role| was(role).map_or(0, |was| was.waits))
        .with("wait after", |role| role.waits)
        .with("share % before", |role| share(was(role)))
        .with("share % after", |role| share(Some(role)))
        .with("guarantee", guarantee)
        .with("at its limit of", |role| role.at_limit.join(", "))
        .table()
}

fn guarantee(role: &RoleState) -> String {
    match role.guarantee_met {
        None => "-".to_owned(),
        Some(true) => "met".to_owned(),
        Some(false) => {
            let lacks = role
                .lacks
                .iter()
                .map(|(name, amount)| format!("{amount} {name}"));
            format!("lacks {}", joined(lacks, ", "))
        }
    }
}
