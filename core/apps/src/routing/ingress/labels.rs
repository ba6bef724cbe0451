//! Which apps serve each host name and TCP port by their `HAPROXY_` labels.

use super::{Domains, wildcard_of};
use crate::api::AppDifference;
use crate::balancer_labels;
use crate::definition::{App, Listener, PathId, Publication, TargetPort};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

/// An index of the labels of all apps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Labelled {
    /// The key is the [`Publication::name`] that would take the traffic. No set is empty.
    names: BTreeMap<String, BTreeSet<Label>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Label {
    app: PathId,
    /// `None` for a port.
    host: Option<String>,
}

fn labels_of(app: &App) -> Vec<(String, Label)> {
    let label = |host: Option<&String>| Label {
        app: app.id.clone(),
        host: host.cloned(),
    };
    let mut labels = Vec::new();
    for port in balancer_labels::ports(&app.labels) {
        let publication = Publication {
            listener: Listener::Tcp(port),
            target: TargetPort::First,
        };
        labels.push((publication.name(), label(None)));
    }
    for host in balancer_labels::host_names(&app.labels) {
        // A new wildcard would own the name too.
        if let Some(wildcard) = wildcard_of(&host) {
            labels.push((wildcard, label(Some(&host))));
        }
        labels.push((host.clone(), label(Some(&host))));
    }
    labels
}

impl Labelled {
    pub fn of<'a>(apps: impl Iterator<Item = &'a App>) -> Labelled {
        let mut labelled = Labelled::default();
        apps.for_each(|app| labelled.add(app));
        labelled
    }

    fn add(&mut self, app: &App) {
        for (name, label) in labels_of(app) {
            self.names.entry(name).or_default().insert(label);
        }
    }

    fn remove(&mut self, app: &App) {
        for (name, label) in labels_of(app) {
            let Some(labels) = self.names.get_mut(&name) else {
                continue;
            };
            labels.remove(&label);
            if labels.is_empty() {
                self.names.remove(&name);
            }
        }
    }

    pub fn apply(&mut self, changes: &[AppDifference]) {
        for change in changes {
            if let Some(before) = &change.before {
                self.remove(&before.app);
            }
            if let Some(after) = &change.after {
                self.add(&after.app);
            }
        }
    }

    /// The apps that request a TCP port, once for each port.
    pub fn apps_with_ports(&self) -> impl Iterator<Item = &PathId> {
        let labels = self.names.values().flatten();
        let ports = labels.filter(|label| label.host.is_none());
        ports.map(|label| &label.app)
    }

    /// The apps that would lose traffic to a new publication of `name`. A host name that has an
    /// owner in `domains` stays with that owner.
    pub fn losers<'a>(
        &'a self,
        name: &str,
        domains: &'a Domains,
    ) -> impl Iterator<Item = &'a PathId> + use<'a> {
        let labels = self.names.get(name).into_iter().flatten();
        let unowned = labels.filter(move |label| match &label.host {
            Some(host) => domains.owner_of(host).is_none(),
            None => true,
        });
        unowned.map(|label| &label.app)
    }
}
