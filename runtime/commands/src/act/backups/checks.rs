//! `tepui backups test` and `tepui backups verify`: whether backups can be restored.

use crate::act::Consent;
use crate::act::operations::follow::{Follower, new_id};
use crate::act::service::Service;
use crate::act::steps::{absolute, after, done, failed, until};
use crate::act::volumes::backups::Backups;
use crate::failure::Failure;
use crate::session::{Session, encoded};
use crate::text::counted;
use serde_json::json;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::schedulers::storage::Listed;
use tepui_core::procedure::Kind;

pub fn test(session: &mut Session<'_, '_>, name: &str) -> Result<(), Failure> {
    let service = &mut Service::named(session, None)?;
    let listed: Listed = service.get(session, "/v2/volumes")?;
    let meaning = Backups::read(session, service)?.meaning(name, &listed)?;
    let name = absolute(meaning.only()?);
    let id = new_id(Kind::TestRestore);
    let key = if meaning.is_named() {
        "volume"
    } else {
        "appId"
    };
    let body = json!({ "id": id.as_str(), "kind": Kind::TestRestore.name(), key: name });
    let mut follower = Follower::owning(session, &id, Some(&service.framework_id));
    service.call(session, "POST", "/v2/operations", &body)?;
    let text = follower.finish(session)?;
    done(session, Consent::default(), &text)
}

pub fn verify(
    session: &mut Session<'_, '_>,
    name: Option<&str>,
    timeout: Duration,
) -> Result<(), Failure> {
    let service = &mut Service::named(session, None)?;
    let group = name.map(absolute).unwrap_or_default();
    let below = format!("{}/", group.trim_end_matches('/'));
    let mut chosen = Backups::read(session, service)?.merged().backups;
    chosen.retain(|one| {
        !one.is_deleted() && (one.owner() == group || one.owner().starts_with(&below))
    });
    if chosen.is_empty() {
        return Err(Failure::missing(
            "there is no such backup: `tepui volumes backups` lists all",
        ));
    }
    let began = session.now();
    for backup in &chosen {
        let path = format!("/v2/backups/{}/verify", encoded(&backup.id));
        service.call(session, "POST", &path, &json!({}))?;
    }
    let read = until(session, after(session, timeout), |session| {
        let mut all = Backups::read(session, service)?.merged().backups;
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
