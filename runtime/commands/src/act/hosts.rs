//! Removes a host from a secure cluster. An operation drains its agent, removes its master, revokes
//! it, and marks its agent gone.

mod find;

pub use find::{Machine, members};

use super::moves::{Confirmed, seconds};
use super::operations::follow::new_id;
use super::steps::consents;
use super::{Consent, send};
use crate::failure::{Failure, code};
use crate::list::span;
use crate::session::Session;
use clap::Args;
use std::time::Duration;
use tepui_api::act::operations::removal::Member;
use tepui_api::act::{Act, Preview};
use tepui_core::procedure::{Kind, Outcome, Phase};
use tepui_security::api::{self, Whoami};

/// Flags of `tepui hosts remove` and `tepui hosts replace`.
#[derive(Clone, Debug, Args)]
pub struct Removal {
    /// The host's name, address or ID.
    host: String,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Continue even if a running host has volumes, or its tasks do not fit on other hosts. No
    /// volume is deleted.
    #[arg(long)]
    force: bool,
    /// Stop after this time and exit with code 124. Repeat the command to continue.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "10m")]
    timeout: Duration,
}

/// How the user is asked.
#[derive(Clone, Copy, Debug)]
pub struct Question {
    /// Whether another host will replace this one.
    pub is_replaced: bool,
    pub yes: bool,
    pub json: bool,
}

/// Previews the removal, and carries it out once the user confirms. Returns the host as it was
/// before, or `None` after a dry run.
pub fn remove(
    session: &mut Session<'_, '_>,
    flags: &Removal,
    question: Question,
) -> Result<Option<Machine>, Failure> {
    // Check this first, because even the list of hosts requires it.
    let caller: Whoami = session.call(api::WHOAMI, None::<&()>)?;
    if !caller.rights.is_admin() {
        let name = session.shown(&caller.name);
        let text = format!("nothing was changed: {name} is not an administrator");
        return Err(Failure::new(code::REFUSED, text));
    }
    let members = members(session)?;
    let machine = find::machine(session, &members, &flags.host)?;
    if machine.is_removed() && !flags.dry_run {
        return Ok(Some(machine));
    }
    let id = new_id(match question.is_replaced {
        true => Kind::ReplaceHost,
        false => Kind::RemoveHost,
    });
    let act = Act::RemoveHost {
        host: machine.host.id.clone(),
        replace: question.is_replaced,
        force: flags.force,
        timeout: Some(seconds(flags.timeout)),
        id: Some(id.to_string()),
    };
    let consent = Consent {
        yes: question.yes,
        dry_run: flags.dry_run,
        must_fit: false,
        json: question.json,
    };
    let preview: Preview = send(session, &act, "", true)?;
    if !consents(session, &preview, consent)? {
        return Ok(None);
    }
    if machine.member.is_some() {
        reach_other_masters(session, &members);
    }
    let confirmed = Confirmed {
        act: &act,
        id: &id,
        expect: &preview.expect,
        timeout: Some(flags.timeout),
    };
    if let (_, Some(mut follower)) = confirmed.start(session)? {
        let row = follower.wait(session, &|_| false)?;
        let is_refused = row.is_in(Phase::RemovingMaster) && row.has_outcome(Outcome::Failed);
        follower.judged(session, row).map_err(|mut failure| {
            if is_refused {
                failure.code = code::REFUSED;
            }
            failure
        })?;
    }
    Ok(Some(machine))
}

/// Adds all masters to the session, which may so far have only the master that is removed.
fn reach_other_masters(session: &mut Session<'_, '_>, members: &[Member]) {
    let masters = &mut session.target.masters;
    if masters.starts_with("zk://") || masters.starts_with("file://") {
        return;
    }
    for member in members {
        if !masters.split(',').any(|known| known == member.address) {
            *masters = format!("{masters},{}", member.address);
        }
    }
}
