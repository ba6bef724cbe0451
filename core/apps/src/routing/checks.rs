//! Rejects changes of apps that the network or the load balancers could not serve.

use super::ingress::time;
use super::{Apps, Routing};
use crate::api::{Change, Error, Problem};
use crate::catalog::Proposal;
use crate::definition::{Listener, PathId};
use crate::{Config, balancer_labels};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::access::{Action, Object, Rights};
use tepui_core::time::Wall;
use tepui_network::Zone;

/// For each app.
const PORTS_REPORTED_MAX: usize = 20;

impl Routing {
    /// Checks a change before it is committed.
    pub fn check(
        &self,
        changes: &[Change],
        proposal: &Proposal,
        apps: Apps<'_>,
    ) -> Result<(), Error> {
        // Restoring an app must always be possible. `why` and the alerts then explain what is not
        // served.
        if matches!(
            changes,
            [Change::Rollback(_) | Change::AutoRevert(_) | Change::Attach { .. }]
        ) {
            return Ok(());
        }
        self.check_names(changes, proposal, apps)?;
        check_published_ports(changes, proposal, apps.config)
    }

    /// Rejects a change that publishes a name which is still kept for another group, unless its
    /// author may change that group's apps too.
    pub fn check_released(
        &self,
        changes: &[Change],
        proposal: &Proposal,
        author: &Rights,
        now: Wall,
    ) -> Result<(), Error> {
        // A rollback restores the group's own names, and must always be possible.
        if author.is_admin() || matches!(changes, [Change::Rollback(_) | Change::AutoRevert(_)]) {
            return Ok(());
        }
        let mut problems = Vec::new();
        for after in proposal.apps.iter().filter_map(|app| app.after.as_ref()) {
            let id = &after.app.id;
            let own = Zone::of_app(id.as_str());
            let is_foreign = |owner: &Zone| {
                *owner != own && !author.allows(Action::UpdateApps, &Object::app(owner.as_str()))
            };
            for (index, publication) in after.app.routing.published.iter().enumerate() {
                let name = publication.name();
                if self.ingress.domains.owner_of(&name).is_some() {
                    continue;
                }
                let mut records = self.ingress.released.covering(&name, now);
                if let Some(released) = records.find(|one| is_foreign(&one.owner)) {
                    let why = format!(
                        "{name} stays with the top-level group that published it until {}. An \
                         administrator can publish it for your group now.",
                        time(released.until)
                    );
                    let problem = Problem::new(format!("/publish({index})"), why);
                    problems.push(problem_in(changes, proposal, id, problem));
                }
            }
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Error::Invalid(problems))
        }
    }

    /// Rejects a change that needs a disabled or full network, or takes another app's domain or
    /// name.
    fn check_names(
        &self,
        changes: &[Change],
        proposal: &Proposal,
        apps: Apps<'_>,
    ) -> Result<(), Error> {
        let mut problems = Vec::new();
        let mut report = |id: &PathId, path: &str, message: String| {
            problems.push(problem_in(
                changes,
                proposal,
                id,
                Problem::new(path, message),
            ));
        };
        let network = &self.network;
        let mut count = network.apps().len();
        for app in &proposal.apps {
            let id = &app.id;
            let [was_joined, is_joined] = [&app.before, &app.after].map(|version| {
                version
                    .as_ref()
                    .is_some_and(|one| one.app.network.is_cluster())
            });
            // A rollback can leave an app without an address. Users must still be able to stop it.
            if was_joined || !is_joined || network.has_app(id) {
                continue;
            }
            count += 1;
            let message = match network.settings() {
                None => String::from(
                    "The cluster network is disabled. An administrator can run `tepui network \
                     enable`. For a CNI network, give the network's name.",
                ),
                Some(settings) if count > settings.apps_max() => format!(
                    "The cluster network {} has addresses for only {} apps.",
                    settings.subnet,
                    settings.apps_max()
                ),
                Some(_) => continue,
            };
            report(id, "/networks", message);
        }
        for (id, index, why) in self.ingress.domains.refusals(&proposal.apps) {
            report(&id, &format!("/publish({index})"), why);
        }
        for (id, index, domain) in self.domains_taken_from_labels(proposal) {
            let why = format!(
                "An app of another top-level group serves {domain} with a HAPROXY_n_VHOST or \
                 HAPROXY_n_PORT label. That group must remove the label, or publish and share the \
                 domain."
            );
            report(&id, &format!("/publish({index})"), why);
        }
        for refusal in self.naming_refusals(proposal, apps) {
            report(refusal.app, refusal.path, refusal.why);
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Error::Invalid(problems))
        }
    }

    /// The newly published domains and ports that another group serves by a label. Labels have no
    /// owner, but publishing the same name would take that group's traffic.
    fn domains_taken_from_labels(&self, proposal: &Proposal) -> Vec<(PathId, usize, String)> {
        let mut new = Vec::new();
        for after in proposal.apps.iter().filter_map(|app| app.after.as_ref()) {
            for (index, publication) in after.app.routing.published.iter().enumerate() {
                let name = publication.name();
                if self.ingress.domains.owner_of(&name).is_none() {
                    new.push((after.app.id.clone(), index, name));
                }
            }
        }
        if new.is_empty() {
            return new;
        }
        let changed: BTreeSet<&PathId> = proposal.apps.iter().map(|app| &app.id).collect();
        let ingress = &self.ingress;
        new.retain(|(id, _, name)| {
            let own = Zone::of_app(id.as_str());
            let mut losers = ingress.labelled.losers(name, &ingress.domains);
            losers.any(|other| !changed.contains(other) && Zone::of_app(other.as_str()) != own)
        });
        new
    }
}

/// Rejects a change that gives an app a port that apps may not publish. An app that has such a
/// port already keeps it, so that it can still be changed.
fn check_published_ports(
    changes: &[Change],
    proposal: &Proposal,
    config: &Config,
) -> Result<(), Error> {
    let mut problems = Vec::new();
    for app in &proposal.apps {
        let Some(after) = &app.after else { continue };
        let kept = match &app.before {
            Some(before) => config.forbidden_ports(&before.app),
            None => BTreeSet::new(),
        };
        let wanted = config.forbidden_ports(&after.app);
        for &port in wanted.difference(&kept).take(PORTS_REPORTED_MAX) {
            let published = after.app.routing.published.iter();
            let index = published
                .map(|one| &one.listener)
                .position(|one| *one == Listener::Tcp(port));
            let path = match (index, proposal.origin(changes, &app.id)) {
                _ if balancer_labels::ports(&after.app.labels).any(|own| own == port) => {
                    "/labels".into()
                }
                (Some(index), Some((_, Change::Group { .. }))) => format!("/publish({index})"),
                _ => String::from("/publish"),
            };
            let problem = Problem::new(path, config.why_not_publishable(port));
            problems.push(problem_in(changes, proposal, &app.id, problem));
        }
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(Error::Invalid(problems))
    }
}

/// Makes the path of a problem in the app `id` relative to the whole request.
fn problem_in(changes: &[Change], proposal: &Proposal, id: &PathId, problem: Problem) -> Problem {
    match proposal.origin(changes, id) {
        Some((_, change)) if changes.len() == 1 => problem_in_change(change, id, problem),
        Some((index, change)) => {
            problem_in_change(change, id, problem).under(&format!("/({index})"))
        }
        None => Problem::new("/", format!("{id}: {}", problem.message)),
    }
}

fn problem_in_change(change: &Change, id: &PathId, problem: Problem) -> Problem {
    let index = match change {
        Change::Apps { apps, .. } if apps.len() == 1 => return problem,
        Change::Group { group, .. } => group.apps.iter().flatten().position(|app| app.id == *id),
        _ => None,
    };
    let path = match index {
        Some(index) => format!("/apps({index}){}", problem.path),
        None => String::from("/"),
    };
    Problem::new(path, format!("{id}: {}", problem.message))
}
