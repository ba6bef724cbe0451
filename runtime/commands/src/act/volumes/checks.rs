//! `tepui backups test` and `tepui backups verify`, which check that backups can be restored.

use super::backups::Backups;
use super::change::apply;
use crate::act::Consent;
use crate::act::operations::follow::{Follower, new_id};
use crate::act::steps::{absolute, after, done, failed, until};
use crate::failure::Failure;
use crate::session::Session;
use crate::text::counted;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::change::Change;
use tepui_api::routes::change::ChangeOptions;
use tepui_apps::CHANGED_VOLUMES_MAX;
use tepui_core::procedure::Kind;

/// Runs the restore test of an app or a named volume.
pub fn test(session: &mut Session<'_, '_>, name: &str) -> Result<(), Failure> {
    let listed = super::read(session, "")?;
    let framework = &listed.framework_id;
    let meaning = Backups::list(session, framework)?.meaning(name, &listed)?;
    let id = new_id(Kind::TestRestore);
    let change = Change::TestRestore {
        app: absolute(meaning.only()?),
        named: meaning.is_named(),
        id: Some(id.to_string()),
    };
    let mut follower = Follower::owning(session, &id, Some(framework));
    apply(session, framework, &change, ChangeOptions::default())?;
    let text = follower.finish(session)?;
    done(session, Consent::default(), &text)
}

/// Has all backups read, or those of an app, a named volume or a group.
pub fn verify(
    session: &mut Session<'_, '_>,
    name: Option<&str>,
    timeout: Duration,
) -> Result<(), Failure> {
    let group = name.map(absolute).unwrap_or_default();
    let below = format!("{}/", group.trim_end_matches('/'));
    let mut chosen = Backups::list(session, "")?.backups;
    chosen.retain(|one| {
        !one.is_deleted() && (one.owner() == group || one.owner().starts_with(&below))
    });
    if chosen.is_empty() {
        return Err(Failure::missing(
            "there is no such backup: `tepui volumes backups` lists all",
        ));
    }
    let began = session.now();
    for part in chosen.chunks(CHANGED_VOLUMES_MAX) {
        let backups = part.iter().map(|backup| backup.id.clone()).collect();
        let change = Change::VerifyBackups { backups };
        apply(session, "", &change, ChangeOptions::default())?;
    }
    let read = until(session, after(session, timeout), |session| {
        let mut all = Backups::list(session, "")?.backups;
        all.retain(|one| !one.is_deleted() && chosen.iter().any(|own| own.id == one.id));
        Ok(match all.iter().filter(|one| one.verifying).count() {
            0 => Break(all),
            left => Continue(format!("{} to read", counted(left, "backups"))),
        })
    })?;
    let mut problems = Vec::new();
    for backup in &read {
        let earlier = chosen.iter().find(|own| own.id == backup.id);
        let is_read = earlier.is_some_and(|earlier| earlier.verified_at != backup.verified_at);
        let why = match &backup.problem {
            Some(why) => why,
            None if is_read => continue,
            None => "the scheduler's leader has changed: try again",
        };
        problems.push(format!(
            "{} of {} ({}): {why}",
            backup.short_id(),
            backup.owner(),
            backup.age(began)
        ));
    }
    for problem in &problems {
        session.say(format_args!("{}", session.shown(problem)))?;
    }
    let count = counted(read.len(), "backups");
    match problems.len() {
        0 => session.say(format_args!("Read {count} in full, without an error.")),
        bad => Err(failed(format!("{bad} of {count} cannot be read"))),
    }
}
