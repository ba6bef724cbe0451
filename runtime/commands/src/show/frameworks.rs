use super::{Facts, asks_for_one, named, words, write_json};
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::{Finder, short};
use crate::list::{Column, Kind, Listing, Terms, list, number, text, wide};
use crate::session::{Session, encoded};
use crate::table::Cell;
use crate::text::{
    Tone, age, clock, command, count, cpus, day_clock, mib, percent, resources, toned,
};
use clap::Args;
use tepui_api::model::FrameworkState;
use tepui_api::time::Moment;
use tepui_api::view::{FrameworkDetail, FrameworkRow};

/// Flags of `tepui frameworks`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// A framework to show in detail, or search terms: a full or partial name, ID, role or host, or
    /// a filter such as tasks>100.
    #[arg(value_name = "FRAMEWORK")]
    words: Vec<String>,
    /// Only list frameworks in this state, such as connected, away, live or ended.
    #[arg(long)]
    state: Option<String>,
    /// Only list frameworks in this role.
    #[arg(long)]
    role: Option<String>,
    #[command(flatten)]
    pub listing: Listing,
    #[command(flatten)]
    pub to: To,
}

const COLUMNS: &[Column<FrameworkRow>] = &[
    text("STATE", |framework, _| state(framework.state)),
    text("FRAMEWORK", |framework, _| (&*framework.name).into()),
    text("ID", |framework, _| (&*framework.framework_id).into()),
    text("ROLE", |framework, _| framework.roles.join(",").into()),
    number("TASKS", |framework, _| framework.tasks.to_string().into()),
    number("CPUS", |framework, _| cpus(framework.used.cpus).into()),
    wide(number("MEM", |framework, _| mib(framework.used.mem).into())),
    wide(number("SHARE", |framework, _| {
        percent(framework.share, 1.0).into()
    })),
    wide(number("HOLDS", |framework, _| {
        framework.offers_held.to_string().into()
    })),
    text("OFFERED", |framework, now| {
        match framework.last_offered_at {
            Some(at) if framework.state == FrameworkState::Connected => {
                format!("{} ago", age(now.since(at))).into()
            }
            _ => "-".into(),
        }
    }),
    text("NOTE", |framework, now| note(framework, now).into()),
];

pub const KIND: &Kind<FrameworkRow> = &Kind {
    path: "frameworks",
    things: "frameworks",
    columns: COLUMNS,
    name: |framework| &framework.framework_id,
};

pub const FINDER: &Finder<FrameworkRow> = &Finder {
    kind: KIND,
    thing: "framework",
    sort: "name",
    steps: &[
        "id={}",
        "name={} state:live",
        "name={}",
        "name:{} state:live",
        "id:{}",
        "name:{}",
    ],
    fields: &["id", "name"],
    names: |framework| [&framework.framework_id, &framework.name],
    beside: |framework, now| {
        let since = age(now.since(framework.since));
        let state = framework.state.names()[0];
        format!("{}, {state} for {since}", short(&framework.name))
    },
    whole: &[
        ("id", |framework, id| *framework.framework_id == *id),
        ("name", |framework, name| *framework.name == *name),
    ],
    live: "state:live",
    over: "has ended already",
};

fn state(state: FrameworkState) -> Cell {
    let tone = match state {
        FrameworkState::Connected => Tone::Plain,
        FrameworkState::Away | FrameworkState::Recovered => Tone::Unseen,
        FrameworkState::Ended => Tone::Quiet,
    };
    Cell::new(state.names()[0], tone)
}

/// A warning about the framework for the list, or an empty string.
fn note(framework: &FrameworkRow, now: Moment) -> String {
    match framework.ends_at {
        Some(at) if framework.tasks > 0 => format!("its tasks are killed {}", clock(at, now)),
        _ if framework.suppressed.is_empty() => String::new(),
        _ if framework.suppressed.len() == framework.roles.len() => "suppresses offers".to_string(),
        _ => format!("suppresses offers in {}", framework.suppressed.join(", ")),
    }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let words = words(session, FINDER, &flags.words)?;
    let terms = Terms::of(&words, &flags.listing)
        .with("state", ':', flags.state.as_ref())
        .with("role", '=', flags.role.as_ref());
    let one = asks_for_one(&flags.words, &flags.listing);
    if let Some(word) = one.filter(|word| terms.text() == *word)
        && let Some(framework) = named(session, FINDER, word)?
    {
        return show(session, &framework, flags.listing.output.is_json());
    }
    list(session, KIND, &flags.listing, &terms)
}

/// Prints the details of one framework.
pub fn show(
    session: &mut Session<'_, '_>,
    found: &FrameworkRow,
    is_json: bool,
) -> Result<(), Failure> {
    let body = session.get(&format!("frameworks/{}", encoded(&found.framework_id)))?;
    if is_json {
        return write_json(session, &body);
    }
    let detail: FrameworkDetail = session.parsed(&body)?;
    let row = &detail.row;
    let now = session.now();
    let Cell { text: word, tone } = state(row.state);
    let word = toned(&word, tone, session.around.has_colour);
    let since = age(now.since(row.since));
    let mut facts = Facts::new(format!("{}: {word} for {since}", short(&row.name)));
    facts.add("id", &*row.framework_id);
    facts.add("note", note(row, now));
    facts.add("roles", row.roles.join(", "));
    facts.add("scheduler", &*detail.hostname);
    facts.add("web UI", &*detail.webui_url);
    facts.add("user", &*detail.user);
    let states = detail
        .states
        .iter()
        .map(|(state, tasks)| format!("{tasks} {}", state.names()[0]));
    facts.add("tasks", states.collect::<Vec<_>>().join(", "));
    let share = percent(row.share, 1.0);
    facts.add(
        "uses",
        format!("{}; {share} of the cluster", resources(&row.used)),
    );
    let used = count(detail.offers.used);
    let refused = count(detail.offers.refused);
    facts.add(
        "offers",
        format!("holds {}, used {used}, declined {refused}", row.offers_held),
    );
    for offer in detail.offers.newest.iter().rev().take(5) {
        let what = format!(
            "{} on {}",
            resources(&offer.resources),
            short(&offer.hostname)
        );
        let text = format!("{} {what}: {}", day_clock(offer.at, now), offer.outcome);
        facts.add("offered", text);
    }
    facts.add("more", command(&["why", &row.name]));
    facts.write(session)
}
