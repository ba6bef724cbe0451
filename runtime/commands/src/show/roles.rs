use super::{Facts, or_dash, write_json};
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::short;
use crate::list::{Column, Kind, Terms, list, number, text, wide};
use crate::session::{Session, encoded};
use crate::short::Short;
use crate::table::Cell;
use crate::text::{Tone, cpus, mib, percent, resources};
use clap::Args;
use tepui_api::model::{Amounts, Limit, milli};
use tepui_api::view::{RoleDetail, RoleRow};

/// Flags of `tepui roles`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// A role to show in detail.
    role: Option<String>,
    #[command(flatten)]
    pub short: Short,
    #[command(flatten)]
    pub to: To,
}

pub const COLUMNS: &[Column<RoleRow>] = &[
    text("ROLE", |row, _| (&*row.role.name).into()),
    number("WEIGHT", |row, _| row.role.weight.to_string().into()),
    number("SHARE", |row, _| percent(row.share, 1.0).into()),
    text("SURE OF", |row, _| sure(&row.role.guarantee).into()), // words: allow
    number("HAS", |row, _| has(row)),
    text("AT MOST", |row, _| most(&row.role.limit).into()),
    wide(number("MEM", |row, _| mib(row.role.consumed.mem).into())),
    wide(number("OFFERED", |row, _| {
        cpus(row.role.offered.cpus).into()
    })),
    wide(number("RESERVED", |row, _| {
        cpus(row.role.reserved.cpus).into()
    })),
    wide(number("TURN", |row, _| {
        or_dash(row.role.turn, |turn| turn.to_string())
    })),
    wide(PREEMPTIBLE),
];

pub const PREEMPTIBLE: Column<RoleRow> = text("PREEMPTIBLE", |row, _| {
    if row.role.preemptible { "yes" } else { "no" }.into()
});

pub const KIND: &Kind<RoleRow> = &Kind {
    path: "roles",
    things: "roles",
    columns: COLUMNS,
    name: |row| &row.role.name,
};

/// The role's CPUs in use, highlighted if it has reached its limit.
fn has(row: &RoleRow) -> Cell {
    let has = row.role.consumed.cpus;
    let is_full = row.role.limit.cpus.is_some_and(|most| milli(most) <= has);
    Cell::new(cpus(has), if is_full { Tone::Warning } else { Tone::Plain })
}

/// Summarizes a quota's guarantee.
pub fn sure(guarantee: &Amounts) -> String {
    if guarantee.is_zero() {
        "-".to_string()
    } else {
        resources(guarantee)
    }
}

/// Summarizes a quota's limit.
pub fn most(limit: &Limit) -> String {
    let mut parts = Vec::new();
    // Show a limit of zero too, since it is a real limit.
    let units = [(limit.cpus, "CPU"), (limit.gpus, "GPU")];
    for (amount, unit) in units {
        parts.extend(amount.map(|amount| tepui_api::text::counted(cpus(milli(amount)), unit)));
    }
    let sizes = [(limit.mem, "memory"), (limit.disk, "disk")];
    for (amount, unit) in sizes {
        parts.extend(amount.map(|amount| format!("{} {unit}", mib(milli(amount)))));
    }
    if parts.is_empty() {
        "-".to_string()
    } else {
        parts.join(", ")
    }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let Some(name) = &flags.role else {
        return list(session, KIND, &flags.short.listing(), &Terms::default());
    };
    show(session, name, flags.short.output.is_json())
}

/// Prints the details of one role.
pub fn show(session: &mut Session<'_, '_>, name: &str, is_json: bool) -> Result<(), Failure> {
    let body = session.get(&format!("roles/{}", encoded(name)))?;
    if is_json {
        return write_json(session, &body);
    }
    let detail: RoleDetail = session.parsed(&body)?;
    let role = &detail.row.role;
    let mut facts = Facts::new(format!("role {}", short(&role.name)));
    facts.add(
        "has",
        format!(
            "{}; {}",
            resources(&role.consumed),
            percent(detail.row.share, 1.0)
        ),
    );
    facts.add("guarantee", sure(&role.guarantee));
    facts.add("limit", most(&role.limit));
    facts.add("preemptible", if role.preemptible { "yes" } else { "" });
    facts.add("weight", role.weight.to_string());
    facts.add(
        "turn",
        role.turn.map(|turn| turn.to_string()).unwrap_or_default(),
    );
    let frameworks = detail
        .frameworks_there
        .iter()
        .map(|framework| short(&framework.name));
    facts.add("frameworks", frameworks.collect::<Vec<_>>().join(", "));
    let below = detail.children.iter().map(|row| short(&row.role.name));
    facts.add("child roles", below.collect::<Vec<_>>().join(", "));
    facts.write(session)
}
