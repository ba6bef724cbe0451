//! Planned maintenance: when machines go down, and for how long.

use super::{Consent, change};
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{Kind, Terms, list, number, span, text, wide};
use crate::session::Session;
use crate::short::Short;
use crate::table::Cell;
use crate::text::{Tone, age, clock};
use clap::{Args, Subcommand};
use std::time::Duration;
use tepui_api::act::{Act, MachineName, Planned};
use tepui_api::model::{Machine, Window};
use tepui_api::time::{DAY, Moment, clock_millis, parse_span};
use tepui_api::view::List;

/// Flags of `tepui maintenance`.
#[derive(Clone, Debug, Default, Args)]
pub struct Maintenance {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    short: Short,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Schedule a maintenance window. Frameworks are asked to leave the machines before it starts.
    Plan {
        #[command(flatten)]
        machines: Machines,
        /// Start of the window: now, a delay such as 2h, or a UTC time such as 22:00 or
        /// 2026-12-24T22:00.
        #[arg(long, value_name = "TIME")]
        from: String,
        /// Length of the window [default: until `tepui maintenance up`].
        #[arg(long = "for", value_name = "TIME", value_parser = span)]
        length: Option<Duration>,
    },
    /// Cancel the scheduled maintenance of machines.
    Cancel(Machines),
    /// Take scheduled machines down now. This removes their agents and stops all their tasks.
    Down(Machines),
    /// Finish the maintenance of machines, so that their agents can register again.
    Up(Machines),
}

#[derive(Clone, Debug, Args)]
struct Machines {
    /// The machines, each as an agent, or as HOST,IP if no agent runs there.
    #[arg(required = true, value_name = "MACHINE")]
    machines: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

const KIND: &Kind<Window> = &Kind {
    path: "maintenance",
    things: "plans",
    columns: &[
        text("STATE", state),
        text("FROM", |window, now| clock(window.from, now).into()),
        number("FOR", |window, _| match window.until {
            Some(until) => age(until.since(window.from)).into(),
            None => "-".into(),
        }),
        // This column counts the frameworks that have declined to leave the machines before the
        // maintenance starts.
        number("DECLINED", |window, _| {
            let declined = window.machines.iter().map(|machine| machine.declined);
            declined.sum::<u32>().to_string().into()
        }),
        wide(number("COUNT", |window, _| {
            window.machines.len().to_string().into()
        })),
        text("MACHINES", |window, _| {
            let hosts = window.machines.iter().map(|machine| &*machine.hostname);
            hosts.collect::<Vec<&str>>().join(", ").into()
        }),
    ],
    name: |window| {
        window
            .machines
            .first()
            .map_or("", |machine| &machine.hostname)
    },
};

fn state(window: &Window, now: Moment) -> Cell {
    let down = window
        .machines
        .iter()
        .filter(|machine| machine.is_down)
        .count();
    match (down, window.machines.len()) {
        (0, _) if window.from > now => "planned".into(),
        (0, _) => Cell::new("due", Tone::Warning),
        (down, all) if down == all => Cell::new("down", Tone::Quiet),
        (down, all) => Cell::new(format!("{down}/{all} down"), Tone::Quiet),
    }
}

fn name(machine: &Machine) -> MachineName {
    MachineName {
        hostname: machine.hostname.to_string(),
        ip: machine.ip.to_string(),
    }
}

/// Returns the schedule without these machines. Mesos' API can only replace the whole schedule.
fn others(windows: &[Window], without: &[MachineName]) -> Vec<Planned> {
    let windows = windows.iter().map(|window| {
        let machines = window.machines.iter().map(name);
        Planned {
            from: window.from,
            until: window.until,
            machines: machines
                .filter(|machine| !without.contains(machine))
                .collect(),
        }
    });
    windows
        .filter(|window| !window.machines.is_empty())
        .collect()
}

/// Resolves a machine name. Looks for it in the maintenance schedule, then among the agents, and
/// otherwise parses it as `HOST,IP`.
fn machine(
    session: &mut Session<'_, '_>,
    windows: &[Window],
    word: &str,
) -> Result<MachineName, Failure> {
    let mut planned = windows.iter().flat_map(|window| window.machines.iter());
    if let Some(machine) = planned.find(|other| *other.hostname == *word || *other.ip == *word) {
        return Ok(name(machine));
    }
    if let Some((hostname, ip)) = word.split_once(',') {
        return Ok(MachineName {
            hostname: hostname.to_string(),
            ip: ip.to_string(),
        });
    }
    let agent = super::agents::named(session, word).map_err(|failure| Failure {
        message: format!(
            "{}\nFor a machine without an agent, use HOST,IP",
            failure.message
        ),
        ..failure
    })?;
    let path = format!("agents/{}", crate::session::encoded(&agent.agent_id));
    let detail: tepui_api::view::AgentDetail = session.view(&path)?;
    Ok(machine_of(&agent.hostname, &detail.address))
}

/// Builds the name by which the maintenance schedule identifies an agent's machine. `shown` is the
/// agent's displayed host name. If that is an IP address, it includes the agent's port, which is
/// removed here.
fn machine_of(shown: &str, address: &str) -> MachineName {
    let (ip, port) = address.rsplit_once(':').unwrap_or_default();
    let host = shown.strip_suffix(&format!(":{port}"));
    MachineName {
        hostname: host.unwrap_or(shown).to_string(),
        ip: ip.to_string(),
    }
}

/// Returns the schedule without these machines. Fails unless all of them are in it.
fn cancelled(windows: &[Window], machines: &[MachineName]) -> Result<Vec<Planned>, Failure> {
    let planned = || windows.iter().flat_map(|window| window.machines.iter());
    let is_missing = |machine: &&MachineName| !planned().any(|one| name(one) == **machine);
    match machines.iter().find(is_missing) {
        Some(MachineName { hostname, ip }) => Err(Failure::missing(format!(
            "no maintenance is planned for {hostname},{ip}: `tepui maintenance` lists the plans"
        ))),
        None => Ok(others(windows, machines)),
    }
}

/// Parses the start of a maintenance window. A time of day means its next occurrence.
fn begin(text: &str, now: Moment) -> Result<Moment, Failure> {
    if text == "now" {
        return Ok(now);
    }
    if let Some(span) = parse_span(text) {
        return Ok(Moment(now.0.saturating_add(span)));
    }
    if let Some(clock) = clock_millis(text) {
        let at = now.0 / DAY * DAY + clock;
        return Ok(Moment(if at < now.0 { at + DAY } else { at }));
    }
    let wrong = || {
        Failure::usage(format!(
            "write a time as 2h, 22:00 or 2026-12-24T22:00, not {text}"
        ))
    };
    Moment::parse(text).ok_or_else(wrong)
}

pub fn run(session: &mut Session<'_, '_>, flags: &Maintenance) -> Result<(), Failure> {
    let Some(verb) = &flags.verb else {
        return list(session, KIND, &flags.short.listing(), &Terms::default());
    };
    let windows: List<Window> = session.view("maintenance")?;
    let windows = windows.items;
    let (Verb::Plan {
        machines: words, ..
    }
    | Verb::Cancel(words)
    | Verb::Down(words)
    | Verb::Up(words)) = verb;
    let machines = words
        .machines
        .iter()
        .map(|word| machine(session, &windows, word))
        .collect::<Result<Vec<MachineName>, Failure>>()?;
    let act = match verb {
        Verb::Plan { from, length, .. } => {
            let from = begin(from, session.now())?;
            let until = length.map(|length| crate::changes::after(from, length));
            let mut windows = others(&windows, &machines);
            windows.push(Planned {
                from,
                until,
                machines,
            });
            windows.sort_by_key(|window| window.from);
            Act::Schedule { windows }
        }
        Verb::Cancel(_) => Act::Schedule {
            windows: cancelled(&windows, &machines)?,
        },
        Verb::Down(_) => Act::Down { machines },
        Verb::Up(_) => Act::Up { machines },
    };
    change(session, &act, words.consent).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancel_finds_the_machine_of_an_agent_or_fails() {
        let machine = Machine {
            hostname: "127.0.0.1".into(),
            ip: "127.0.0.1".into(),
            ..Machine::default()
        };
        let windows = [Window {
            from: Moment(1),
            until: None,
            machines: [machine].into(),
        }];
        let cancel = |shown, address| cancelled(&windows, &[machine_of(shown, address)]).ok();
        assert_eq!(cancel("127.0.0.1:5054", "127.0.0.1:5054"), Some(Vec::new()));
        assert_eq!(cancel("other", "10.0.0.1:5051"), None);
    }
}
