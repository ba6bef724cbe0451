//! Tables of the states of a simulated cluster.

use tepui_show::{Cell, Table};
use tepui_what_if::{Answer, RoleState, State};

/// The tables for one simulation.
#[must_use]
pub fn tables(answer: &Answer) -> Vec<Table> {
    let mut stages = Table::new(&["", "machines", "tasks run", "tasks wait", "fragments %"]);
    for stage in &answer.stages {
        let state = &stage.state;
        let fragments = state.frag_pct.map(|percent| Cell::number(percent, 2));
        stages.row([
            Cell::from(stage.after),
            Cell::from(state.machines),
            Cell::from(state.runs),
            Cell::from(state.waits),
            fragments.unwrap_or_else(|| Cell::from("-")),
        ]);
    }
    let (before, after) = (answer.before(), answer.after());
    let mut tables = vec![stages, roles(before, after)];
    if !after.headroom.is_empty() {
        let mut table = Table::new(&["how many more fit", "before", "after"]);
        for (before, after) in before.headroom.iter().zip(&after.headroom) {
            table.row([
                Cell::from(before.shape.clone()),
                Cell::from(before.fit_more),
                Cell::from(after.fit_more),
            ]);
        }
        tables.push(table);
    }
    tables
}

fn roles(before: &State, after: &State) -> Table {
    let mut table = Table::new(&[
        "role",
        "weight",
        "run before",
        "run after",
        "wait before",
        "wait after",
        "share % before",
        "share % after",
        "guarantee",
        "at its limit of",
    ]);
    for role in &after.roles {
        let was = before.roles.iter().find(|was| was.role == role.role);
        table.row([
            Cell::from(role.role.clone()),
            Cell::number(role.weight, 1),
            Cell::from(was.map_or(0, |was| was.runs)),
            Cell::from(role.runs),
            Cell::from(was.map_or(0, |was| was.waits)),
            Cell::from(role.waits),
            Cell::number(was.map_or(0.0, |was| was.dominant_share_pct), 1),
            Cell::number(role.dominant_share_pct, 1),
            Cell::from(guarantee(role)),
            Cell::from(role.at_limit.join(", ")),
        ]);
    }
    table
}

fn guarantee(role: &RoleState) -> String {
    match role.guarantee_met {
        None => "-".to_owned(),
        Some(true) => "met".to_owned(),
        Some(false) => {
            let lacks = role.lacks.iter();
            let lacks = lacks.map(|(name, amount)| format!("{amount} {name}"));
            format!("lacks {}", lacks.collect::<Vec<_>>().join(", "))
        }
    }
}
