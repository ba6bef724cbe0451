//! `tepui releases`: the history of a project, and what each release has changed.

use super::schedulers::Scheduler;
use super::{Facts, or_dash, write_json};
use crate::failure::Failure;
use crate::session::{Session, encoded};
use crate::table::{Cell, Head, Table};
use crate::text::{Tone, clock, plain, toned};
use clap::Args;
use tepui_api::schedulers::releases::{Release, Releases};

/// Flags of `tepui releases`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// A group, a Compose project, an app or a job [default: the newest release of each project].
    #[arg(value_name = "PROJECT")]
    project: Option<String>,
    /// Show this release, with its differences and images.
    #[arg(value_name = "NUMBER")]
    number: Option<u32>,
    /// Show the differences from this release [default: the last good one before].
    #[arg(long, value_name = "NUMBER", requires = "number")]
    since: Option<u32>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub of: Scheduler,
}

/// The path of a project's releases, or of one.
pub fn path(of: &Scheduler, project: &str, number: Option<u32>) -> String {
    let number = number.map(|number| format!("&number={number}"));
    let (project, number) = (encoded(project), number.unwrap_or_default());
    format!("releases?project={project}{number}&{}", of.query())
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let project = flags.project.as_deref().unwrap_or("/");
    let mut path = path(&flags.of, project, flags.number);
    path.extend(flags.since.map(|number| format!("&since={number}")));
    let body = session.get(&path)?;
    let listed: Releases = session.parsed(&body)?;
    if listed.items.is_empty() && flags.project.is_some() {
        let text = format!(
            "{} has no releases of its own: `tepui releases` lists the projects",
            listed.project
        );
        return Err(Failure::missing(session.shown(&text)));
    }
    match &listed.items[..] {
        _ if flags.json => write_json(session, &body),
        [] => session.say(format_args!("No releases. `tepui run FILE` makes one.")),
        [only] if flags.number.is_some() => show(session, only, &flags.of),
        _ => list(session, &listed),
    }
}

fn tone(release: &Release) -> Tone {
    match release.state.as_str() {
        _ if release.is_open() => Tone::Coming,
        "failed" | "rolled back" => Tone::Bad,
        _ if release.is_current => Tone::Strong,
        _ => Tone::Quiet,
    }
}

fn state(release: &Release) -> String {
    match release.state.as_str() {
        "succeeded" if release.is_current => String::from("current"),
        other => other.into(),
    }
}

fn list(session: &mut Session<'_, '_>, listed: &Releases) -> Result<(), Failure> {
    let now = session.now();
    let has_others = listed.items.iter().any(|one| one.project != listed.project);
    let skipped = if has_others { 0 } else { 1 };
    let titles = [
        "PROJECT", "RELEASE", "STATE", "TIME", "BY", "CHANGED", "MESSAGE",
    ];
    let head = |title| Head {
        title,
        is_number: title == "RELEASE",
    };
    let row = |one: &Release| {
        let names = Vec::from_iter(one.differences.iter().map(|each| one.short(&each.name)));
        let changed = match names.len() {
            0 => None,
            1..=4 => Some(names.join(", ")),
            count => Some(format!("{}, {} more", names[..3].join(", "), count - 3)),
        };
        let cells: [Cell; 7] = [
            one.project.clone().into(),
            one.number.to_string().into(),
            Cell::new(state(one), tone(one)),
            clock(one.at, now).into(),
            or_dash(one.author.as_ref(), Clone::clone),
            or_dash(changed.as_ref(), Clone::clone),
            one.title().into(),
        ];
        Vec::from_iter(cells.into_iter().skip(skipped))
    };
    let heads = titles.into_iter().skip(skipped).map(head).collect();
    let screen = session.around.screen.map(|screen| screen.columns);
    let mut table = Table::new(heads, screen, session.around.has_colour);
    table.write(session.around.out, listed.items.iter().map(row).collect())?;
    if listed.more {
        session.hint(format_args!("There are more: name a project."));
    }
    for release in listed
        .items
        .iter()
        .filter(|one| !one.changed_since.is_empty())
    {
        let apps = session.shown(&release.changed_since.join(", "));
        let (number, project) = (release.number, session.shown(&release.project));
        session.hint(format_args!(
            "Changed since release {number} of {project}, without one: {apps}."
        ));
    }
    Ok(())
}

fn show(session: &mut Session<'_, '_>, release: &Release, of: &Scheduler) -> Result<(), Failure> {
    let state = state(release);
    let state = toned(&state, tone(release), session.around.has_colour);
    let (number, project) = (release.number, plain(&release.project));
    let mut facts = Facts::new(format!("Release {number} of {project}  {state}"));
    let by = release.author.as_ref().map(|name| format!(" by {name}"));
    let at = clock(release.at, session.now());
    facts.add("made", format!("{at} UTC{}", by.unwrap_or_default()));
    facts.add("message", release.title());
    facts.add("why", release.why.clone().unwrap_or_default());
    let mut add_all = |name: &'static str, lines: Vec<String>| {
        for (index, line) in lines.into_iter().enumerate() {
            facts.add(if index == 0 { name } else { "" }, line);
        }
    };
    add_all("not undone", release.notes.clone());
    add_all(
        "since",
        Vec::from_iter(release.since.map(|one| format!("release {one}"))),
    );
    let differences = release.differences.iter();
    let differences = differences.map(|one| format!("{}: {}", release.short(&one.name), one.text));
    add_all("changes", differences.collect());
    add_all("steps", release.steps.clone());
    let images = release
        .images
        .iter()
        .map(|one| match one.name.contains('@') {
            true => one.name.clone(),
            false => format!("{}@{}", one.name, one.digest),
        });
    add_all("images", images.collect());
    add_all("jobs", release.jobs.clone());
    let open_jobs = release
        .jobs_state
        .clone()
        .filter(|state| state != "adopted");
    add_all("their state", Vec::from_iter(open_jobs));
    add_all("changed since", release.changed_since.clone());
    if release.state == "succeeded" && !release.is_current {
        let command = of.command("rollback", &release.project);
        facts.add("roll back", format!("{command} --to {number}"));
    }
    facts.write(session)
}
