//! Shows how old each part of a cluster is before it is restored.

use super::{access_to, failed};
use crate::cli::supervisor::print;
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use tepui_api::time::{Moment, span};
use tepui_apps::Repository;
use tepui_core::model::HostServices;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire;
use tepui_core::words::counted;
use tepui_core_master::registry::Registry;
use tepui_process::cli::{Failure, report};
use tepui_restic::api::Label;
use tepui_restic::state::Saved;
use tepui_restic::{Cause, Error, Place, RecoveryKey, Restic};

/// What the app scheduler had.
pub(super) struct Parts {
    /// Each app and named volume with data, and the time of its newest backup.
    volumes: Vec<(String, Result<Option<i64>, Error>)>,
    pub had_balancer: bool,
}

fn age(taken_at: i64) -> String {
    let now = Moment::from(tepui_security::token::now());
    let then = Moment(taken_at.unsigned_abs());
    format!("{} old ({} UTC)", span(now.since(then)), then.near(now))
}

/// The time of the newest backup in `current`, or in another repository of its owner.
fn newest(
    current: &Repository,
    list: &dyn Fn(&Repository) -> Result<Vec<Label>, Error>,
) -> Result<Option<i64>, Error> {
    let of = |generation| Repository {
        generation,
        ..current.clone()
    };
    // The state may be older than the change to the next repository.
    for generation in (0..=current.generation.saturating_add(1)).rev() {
        let newest = list(&of(generation))?.iter().map(|one| one.taken_at).max();
        if newest.is_some() {
            return Ok(newest);
        }
    }
    Ok(None)
}

impl Parts {
    pub(super) fn read(
        registry: &Registry,
        place: &Place,
        key: &RecoveryKey,
        scratch: &Path,
    ) -> Result<Parts, Failure> {
        let record = registry.schedulers().get(HostServices::SCHEDULER);
        let stored = record.iter().flat_map(|record| record.entries());
        let entries: Entries = stored
            .map(|(key, value)| (key.clone(), value.0.clone()))
            .collect();
        let list = |repository: &Repository| {
            let Some(access) = access_to(place, key, repository.name()) else {
                return Ok(Vec::new());
            };
            match Restic::new(&access, scratch).snapshots() {
                Err(error) if error.cause == Cause::NoRepository => Ok(Vec::new()),
                listed => Ok(listed?.iter().filter_map(Label::of).collect()),
            }
        };
        let repositories = tepui_apps::export::repositories(&entries).map_err(failed)?;
        let mut volumes = Vec::new();
        for (index, repository) in repositories.iter().enumerate() {
            if index % 10 == 9 {
                report(format_args!(
                    "listed {index} of {} repositories",
                    repositories.len()
                ));
            }
            volumes.push((repository.owner.shown(), newest(repository, &list)));
        }
        let services = entries
            .get(HostServices::KEY)
            .map(|bytes| wire::decode(bytes));
        let services: Option<HostServices> = services.transpose().map_err(failed)?;
        Ok(Parts {
            volumes,
            had_balancer: services.is_some_and(|one| !one.balancers.is_empty()),
        })
    }

    pub(super) fn print(&self, saved: &Saved, registry: &Registry, is_trial: bool) {
        let mut rows = vec![("Definitions, secrets and users", age(saved.taken_at))];
        for (name, newest) in &self.volumes {
            rows.push(match newest {
                Ok(Some(taken_at)) => (name, age(*taken_at)),
                Ok(None) => (
                    name,
                    String::from("NO BACKUP: its apps wait for your decision"),
                ),
                Err(error) => (name, format!("CANNOT BE LISTED, because {error}")),
            });
        }
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let mut text =
            String::from("The restored cluster gets these parts, and lacks all later changes:\n");
        for (name, age) in rows {
            text += &format!("  {name:width$}  {age}\n");
        }
        let effects = if is_trial {
            "It is a trial: its containers cannot connect to the outside.\n\
             It only reads the place, runs no jobs, and orders no certificates."
        } else {
            "All earlier hosts are revoked, so switch off any that still run.\n\
             It takes over the place for its backups, runs its jobs, and orders certificates. To \
             rehearse instead, add --trial."
        };
        let agents = counted(&registry.admitted().len(), "agent");
        print(format_args!("{text}It had {agents}. {effects}"));
    }
}

pub(super) fn confirm() -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage("nothing was restored: add --yes to confirm"));
    }
    eprint!("Restore the cluster onto this host? [y/N] ");
    let _ = io::stderr().flush();
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(failed)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::run("nothing was restored")),
    }
}
