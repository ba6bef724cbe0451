//! Commands that change the cluster. Each shows a preview, asks for confirmation, and then applies
//! the change.

pub mod agents;
pub mod backups;
pub mod hosts;
pub mod images;
pub mod maintenance;
pub mod moves;
pub mod notify;
pub mod operations;
pub mod others;
pub mod roles;
pub mod routing;
pub mod schedulers;
pub mod secrets;
mod setup;
mod steps;
pub mod volumes;

use crate::contexts::HERE;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::{command, json_line, plain};
use clap::Args;
use tepui_api::act::{Act, Preview};
use tepui_api::routes::act::{ActDone as Done, ActRequest};

/// Flags shared by all commands that change the cluster.
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Change")]
pub struct Consent {
    /// Skip the confirmation prompt. A protected context also requires --context.
    #[arg(short, long)]
    yes: bool,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run, exit with 8 if the change does not fit, and with 7 if that is unknown.
    #[arg(long = "must_fit", requires = "dry_run")]
    must_fit: bool,
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
}

fn send<T: serde::de::DeserializeOwned>(
    session: &mut Session<'_, '_>,
    act: &Act,
    expect: &str,
    dry_run: bool,
) -> Result<T, Failure> {
    let asked = ActRequest {
        act: act.clone(),
        dry_run,
        expect: expect.to_owned(),
        typed: None,
    };
    let json = serde_json::to_string(&asked).map_err(|error| Failure::usage(error.to_string()))?;
    session
        .post("act", &json)
        .map_err(|failure| match failure.code {
            // This is not a usage error: the cluster's state does not allow the change.
            code::USAGE => Failure {
                code: code::FAILED,
                ..failure
            },
            _ => failure,
        })
}

/// Applies a change after the user confirms it. Returns whether it was applied.
pub fn change(session: &mut Session<'_, '_>, act: &Act, consent: Consent) -> Result<bool, Failure> {
    let preview: Preview = send(session, act, "", true)?;
    if !approve(session, &preview, consent)? {
        return Ok(false);
    }
    let done: Done = send(session, act, &preview.expect, false)?;
    if consent.json {
        let json = serde_json::to_string(&done).unwrap_or_default();
        session.say(format_args!("{}", json_line(&json)))?;
    } else {
        session.say(format_args!("{}", plain(&done.done)))?;
    }
    Ok(true)
}

/// Prints the master's preview in a dry run, or else prompts for confirmation. Returns whether to
/// apply the change.
fn approve(
    session: &mut Session<'_, '_>,
    preview: &Preview,
    consent: Consent,
) -> Result<bool, Failure> {
    if consent.dry_run {
        if consent.json {
            let json = serde_json::to_string(preview).unwrap_or_default();
            session.say(format_args!("{}", json_line(&json)))?;
        } else {
            let would = would(&preview.title);
            let text = description(session, preview, &would) + &rehearsal(session, preview);
            session.say(format_args!("{text}"))?;
        }
        return verdict(preview, consent).map(|()| false);
    }
    agree(session, preview, consent)?;
    Ok(true)
}

/// The outcome of a dry run that has printed `preview`.
fn verdict(preview: &Preview, consent: Consent) -> Result<(), Failure> {
    if !consent.must_fit {
        Ok(())
    } else if preview.fits == Some(false) {
        Err(Failure::new(code::DOES_NOT_FIT, "the change does not fit"))
    } else if preview.cannot_tell {
        let text = "cannot tell whether the change fits";
        Err(Failure::new(code::CANNOT_TELL, text))
    } else {
        Ok(())
    }
}

/// Turns a question such as `Drain agent-0007?` into `Would drain agent-0007`.
fn would(question: &str) -> String {
    let question = question.trim_end_matches('?');
    let mut letters = question.chars();
    let first = letters.next().map(|first| first.to_ascii_lowercase());
    format!("Would {}{}", first.unwrap_or_default(), letters.as_str())
}

/// Formats a preview: its title, the cluster's name and the effects.
fn description(session: &Session<'_, '_>, preview: &Preview, title: &str) -> String {
    let target = &session.target;
    let cluster = target.name.as_ref().unwrap_or(&target.masters);
    let mut text = format!("{} (on {cluster})", session.shown(title));
    for effect in &preview.effects {
        text += &format!("\n  {}", session.shown(effect));
    }
    text
}

/// Returns an extra line with the command that rehearses the change, or an empty string.
fn rehearsal(session: &Session<'_, '_>, preview: &Preview) -> String {
    if preview.rehearse.is_empty() {
        return String::new();
    }
    let mut words = preview.rehearse.clone();
    words.extend(match (&session.target.name, &*session.target.masters) {
        (Some(name), _) => Some(format!("--context={name}")),
        (None, HERE) => None,
        (None, masters) => Some(format!("--master={masters}")),
    });
    format!("\nRehearse it: {}", command(&words))
}

/// Prompts for confirmation of a change that has no preview. `title` is the question.
pub fn confirm(session: &mut Session<'_, '_>, title: String, yes: bool) -> Result<(), Failure> {
    let preview = Preview {
        title,
        ..Preview::default()
    };
    agree(
        session,
        &preview,
        Consent {
            yes,
            ..Consent::default()
        },
    )
}

/// Prompts for confirmation. For an irreversible change, the user must type a name.
fn agree(
    session: &mut Session<'_, '_>,
    preview: &Preview,
    consent: Consent,
) -> Result<(), Failure> {
    let target = &session.target;
    let protected = if target.is_protected {
        target.name.clone()
    } else {
        None
    };
    if consent.yes && (protected.is_none() || target.is_named) {
        return Ok(());
    }
    let description = description(session, preview, &preview.title);
    let typed = protected.as_ref().or(preview.typed.as_ref());
    let question = match typed {
        Some(name) => format!("{description}\nType {} to continue: ", plain(name)),
        None => format!("{description}\nContinue? [y/N] "),
    };
    let refused = |text: String| Err(Failure::new(code::REFUSED, text));
    let Some(answer) = session.around.world.ask(&question) else {
        return refused(match protected {
            Some(name) => format!("{name} is protected: add --yes and --context {name}"),
            None => {
                "nothing was changed: there is no terminal to confirm on; add --yes".to_string()
            }
        });
    };
    let answer = answer.trim();
    let agrees = match typed {
        Some(name) => answer == name,
        None => matches!(answer, "y" | "Y" | "yes"),
    };
    if agrees {
        Ok(())
    } else {
        refused("nothing was changed".to_string())
    }
}
