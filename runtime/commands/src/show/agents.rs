use super::{Facts, agent_state, asks_for_one, named, or_dash, words, write_json};
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::{Finder, short};
use crate::list::{Column, Kind, Listing, Terms, list, number, text, wide};
use crate::session::{Session, encoded};
use crate::table::Cell;
use crate::text::{age, clock, command, cpus, day_clock, mib, resources, toned};
use clap::Args;
use tepui_api::model::host_alone;
use tepui_api::view::{AgentDetail, AgentRow};

/// Flags of `tepui agents`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// An agent to show in detail, or search terms: a full or partial host, ID, address or
    /// attribute, or a filter such as free-cpus>4.
    #[arg(value_name = "AGENT")]
    words: Vec<String>,
    /// Only list agents in these states, separated by commas, such as unreachable, draining, up or
    /// away.
    #[arg(long)]
    state: Option<String>,
    /// Only list agents with this attribute.
    #[arg(short = 'l', long, value_name = "KEY=VALUE")]
    attribute: Option<String>,
    #[command(flatten)]
    pub listing: Listing,
    #[command(flatten)]
    pub to: To,
}

const COLUMNS: &[Column<AgentRow>] = &[
    text("STATE", |agent, _| agent_state(agent.state)),
    text("AGENT", |agent, _| agent.shown().into()),
    wide(text("ID", |agent, _| (&*agent.agent_id).into())),
    number("CPUS", |agent, _| {
        format!("{}/{}", cpus(agent.given.cpus), cpus(agent.total.cpus)).into()
    }),
    wide(number("USED", |agent, _| {
        or_dash(agent.used, |used| cpus(used.cpus))
    })),
    number("MEM", |agent, _| {
        format!("{}/{}", mib(agent.given.mem), mib(agent.total.mem)).into()
    }),
    wide(number("USED", |agent, _| {
        or_dash(agent.used, |used| mib(used.mem))
    })),
    wide(number("DISK", |agent, _| {
        format!("{}/{}", mib(agent.given.disk), mib(agent.total.disk)).into()
    })),
    wide(number("GPUS", |agent, _| match agent.total.gpus {
        0 => "".into(),
        total => format!("{}/{}", cpus(agent.given.gpus), cpus(total)).into(),
    })),
    number("TASKS", |agent, _| agent.tasks.to_string().into()),
    number("FOR", |agent, now| age(now.since(agent.since)).into()),
    text("RELEASE", |agent, _| super::release(agent.release.as_ref())),
    text("WHERE", |agent, _| place(agent).into()),
];

pub const KIND: &Kind<AgentRow> = &Kind {
    path: "agents",
    things: "agents",
    columns: COLUMNS,
    name: |agent| &agent.agent_id,
};

pub const FINDER: &Finder<AgentRow> = &Finder {
    kind: KIND,
    thing: "agent",
    sort: "agent",
    steps: &[
        "id={}",
        "agent={} -state:gone",
        "agent={}",
        "agent:{} -state:gone",
        "id:{}",
    ],
    fields: &["id", "agent"],
    names: |agent| [&agent.agent_id, agent.shown()],
    beside: |agent, now| {
        let since = age(now.since(agent.since));
        let state = agent.state.names()[0];
        format!("{}, {state} for {since}", short(agent.shown()))
    },
    whole: &[
        ("id", |agent, id| *agent.agent_id == *id),
        ("agent", |agent, host| {
            let names = [agent.shown(), &agent.hostname, host_alone(&agent.hostname)];
            names.iter().any(|name| name.eq_ignore_ascii_case(host))
        }),
    ],
    live: "-state:gone",
    over: "is gone already",
};

/// Formats the agent's region, zone and attributes.
fn place(agent: &AgentRow) -> String {
    let places = [("region", &agent.region), ("zone", &agent.zone)].into_iter();
    let places = places
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("{name} {value}"));
    let attributes = agent
        .attributes
        .iter()
        .map(|(key, value)| format!("{key} {value}"));
    places.chain(attributes).collect::<Vec<_>>().join(", ")
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let words = words(session, FINDER, &flags.words)?;
    let terms = Terms::of(&words, &flags.listing)
        .with("state", ':', flags.state.as_ref())
        .with("attribute", ':', flags.attribute.as_ref());
    let one = asks_for_one(&flags.words, &flags.listing);
    if let Some(word) = one.filter(|word| terms.text() == *word)
        && let Some(agent) = named(session, FINDER, word)?
    {
        return show(session, &agent, flags.listing.output.is_json());
    }
    list(session, KIND, &flags.listing, &terms)
}

/// Prints the details of one agent.
pub fn show(session: &mut Session<'_, '_>, agent: &AgentRow, is_json: bool) -> Result<(), Failure> {
    let body = session.get(&format!("agents/{}", encoded(&agent.agent_id)))?;
    if is_json {
        return write_json(session, &body);
    }
    let detail: AgentDetail = session.parsed(&body)?;
    let row = &detail.row;
    let now = session.now();
    let Cell { text: word, tone } = agent_state(row.state);
    let word = toned(&word, tone, session.around.has_colour);
    let since = age(now.since(row.since));
    let mut facts = Facts::new(format!("{}: {word} for {since}", short(row.shown())));
    facts.add("id", &*row.agent_id);
    facts.add("address", &*detail.address);
    facts.add("release", super::release(row.release.as_ref()).text);
    facts.add("where", place(row));
    facts.add("total", resources(&row.total));
    facts.add("given", resources(&row.given));
    facts.add(
        "really used",
        row.used.as_ref().map(resources).unwrap_or_default(),
    );
    facts.add(
        "offered",
        if row.offered.is_zero() {
            String::new()
        } else {
            resources(&row.offered)
        },
    );
    if !row.held.is_zero() {
        facts.add("held", format!("{} for waiting work", resources(&row.held)));
    }
    facts.add("free", resources(&row.free));
    let reserved = detail
        .reserved
        .iter()
        .map(|(role, amounts)| format!("{} for {role}", resources(amounts)));
    facts.add("reserved", reserved.collect::<Vec<_>>().join("; "));
    let volumes = detail
        .volumes
        .iter()
        .map(|volume| format!("{} of {}", volume.label(), volume.role));
    facts.add("volumes", volumes.collect::<Vec<_>>().join(", "));
    facts.add(
        "tasks",
        match row.tasks {
            0 => "none".to_string(),
            tasks => {
                let list = command(&["tasks", "--agent", &row.hostname]);
                format!("{tasks}: {list}")
            }
        },
    );
    let moment = |at: Option<_>| at.map(|at| clock(at, now)).unwrap_or_default();
    facts.add("drained by", moment(detail.drain_ends_at));
    facts.add("maintenance", moment(detail.maintenance_at));
    if detail.pings_missed > 0 {
        facts.add("pings missed", detail.pings_missed.to_string());
    }
    for event in detail.events.iter().take(3) {
        facts.add(
            "event",
            format!("{} {}", day_clock(event.at, now), event.text),
        );
    }
    facts.write(session)
}
