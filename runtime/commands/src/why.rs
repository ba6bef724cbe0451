//! `tepui why`: explains why something is waiting, and what would help.

use crate::contexts::To;
use crate::failure::Failure;
use crate::find::{nothing, short};
use crate::list::{ListRequest, first, term};
use crate::session::{Session, encoded};
use crate::show::instances::with_short_id;
use crate::show::write_json;
use crate::text::{Tone, clock, command, plain, toned};
use clap::Args;
use tepui_api::view::{FrameworkRow, RoleRow, Stops, TaskRow, Why, WhyQuestion};

/// Flags of `tepui why`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// A framework, role, app, job, submission, named volume or task. If the name is ambiguous, use
    /// one of the flags instead.
    name: Option<String>,
    /// A framework's name or ID.
    #[arg(long)]
    framework: Option<String>,
    /// A role.
    #[arg(long)]
    role: Option<String>,
    /// An app, or a task ID.
    #[arg(long)]
    app: Option<String>,
    /// The resources of a hypothetical task, such as cpus=1,mem=2g,gpus=1,model=A100,ports=80.
    #[arg(long, visible_alias = "resources")]
    shape: Option<String>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

/// Determines which kind of object has this name, and builds the query for it.
fn named(session: &mut Session<'_, '_>, name: &str) -> Result<WhyQuestion, Failure> {
    let count = |session: &mut Session<'_, '_>, list: &str, field: &str| {
        let mut filter = term(field, '=', name);
        if list == "frameworks" {
            // Match only live frameworks. A finished framework is not waiting for anything, and its
            // name may also be that of a task.
            filter.push_str(" state:live");
        }
        let asked = ListRequest::first(&filter, 1);
        match list {
            "tasks" => first::<TaskRow>(session, list, &asked).map(|(_, total)| total),
            _ => first::<FrameworkRow>(session, list, &asked).map(|(_, total)| total),
        }
    };
    let name = name.to_string();
    if count(session, "frameworks", "name")? + count(session, "frameworks", "id")? > 0 {
        return Ok(WhyQuestion {
            framework: name,
            ..WhyQuestion::default()
        });
    }
    let (roles, _) = first::<RoleRow>(session, "roles", &ListRequest::default())?;
    if roles.iter().any(|row| *row.role.name == *name) {
        return Ok(WhyQuestion {
            role: name,
            ..WhyQuestion::default()
        });
    }
    if count(session, "tasks", "app")? + count(session, "tasks", "task")? > 0 {
        return Ok(WhyQuestion {
            app: name,
            ..WhyQuestion::default()
        });
    }
    if let Some(task) = with_short_id(session, &name)?.first() {
        return Ok(WhyQuestion {
            app: task.task_id.to_string(),
            ..WhyQuestion::default()
        });
    }
    let other = || nothing("framework, role, application or task", "search", &name);
    Err(crate::show::queue::unknown(session, &name).unwrap_or_else(other))
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    // Ask the schedulers first. They can explain causes that the master cannot see: constraints,
    // launch delays, health checks and schedules.
    let others = [&flags.framework, &flags.role, &flags.app, &flags.shape];
    if let Some(name) = &flags.name
        && others.iter().all(|flag| flag.is_none())
        && crate::show::schedulers::why(session, name, flags.json)?
    {
        return Ok(());
    }
    let mut question = match &flags.name {
        Some(name) => named(session, name)?,
        None => WhyQuestion::default(),
    };
    let given = [
        (&flags.framework, &mut question.framework),
        (&flags.role, &mut question.role),
        (&flags.app, &mut question.app),
        (&flags.shape, &mut question.shape),
    ];
    for (flag, field) in given {
        if let Some(value) = flag {
            field.clone_from(value);
        }
    }
    if question == WhyQuestion::default() {
        let text = "specify what is waiting, as in `tepui why marathon` or `tepui why --shape \
                 cpus=1`";
        return Err(Failure::usage(text));
    }
    let fields = [
        ("framework", &question.framework),
        ("role", &question.role),
        ("app", &question.app),
        ("shape", &question.shape),
    ];
    let fields = fields
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("{name}={}", encoded(value)));
    let body = session.get(&format!("why?{}", fields.collect::<Vec<_>>().join("&")))?;
    if flags.json {
        return write_json(session, &body);
    }
    let why: Why = session.parsed(&body)?;
    show(session, &why)
}

fn show(session: &mut Session<'_, '_>, why: &Why) -> Result<(), Failure> {
    let now = session.now();
    let has_colour = session.around.has_colour;
    if let Some(since) = why.waits_since {
        let since = clock(since, now);
        session.say(format_args!(
            "{} has been waiting since {since} UTC.",
            short(&why.asked)
        ))?;
    }
    for (at, cause) in why.causes.iter().enumerate() {
        let text = session.shown(&cause.text);
        match (at, cause.stops) {
            (0, _) => session.say(format_args!("{text}"))?,
            (_, Stops::All) => session.say(format_args!("Also blocking: {text}"))?,
            (_, Stops::Some) => session.say(format_args!("Partly blocking: {text}"))?,
        }
        for remedy in &cause.remedies {
            let text = session.shown(&remedy.text);
            session.say(format_args!("  {text}"))?;
            if !remedy.command.is_empty() {
                session.say(format_args!("    {}", command(&remedy.command)))?;
            }
        }
    }
    if why.causes.is_empty() {
        session.say(format_args!("Nothing is blocking it."))?;
    }
    if !why.ruled_out.is_empty() {
        let checks = format!("Ruled out: {}", plain(&why.ruled_out.join(", ")));
        session.say(format_args!("{}", toned(&checks, Tone::Quiet, has_colour)))?;
    }
    Ok(())
}
