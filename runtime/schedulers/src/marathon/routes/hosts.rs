//! Prevents a team from supplying its own certificate for another team's host name.
//!
//! The scheduler must enforce this. A running load balancer keeps the first certificate that it saw
//! for each name, but a newly started one cannot tell which certificate came first.

use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::access::{Action, Object};
use tepui_process::access::Caller;
use tepui_services::{Definition, PathId, Services};
use tepui_workload::TaskSpec;

/// The definitions of all apps just before a change. They are used to check that the change does
/// not choose the certificate for a host name that another team's app serves.
pub struct Hosts(Vec<Arc<Definition>>);

/// The host names in `labels`, each with the secret of its certificate. Unlike
/// `balancer_labels::PortLabels`, this includes ports with invalid labels, whose previous labels
/// may still be served.
fn hosts(labels: &BTreeMap<String, String>) -> impl Iterator<Item = (String, Option<&str>)> {
    let lists = labels.iter().filter_map(|(key, names)| {
        let index = key.strip_prefix("HAPROXY_")?.strip_suffix("_VHOST")?;
        let secret = labels.get(&format!("HAPROXY_{index}_TLS_SECRET"));
        let secret = secret.map(|name| name.trim_prefix('/'));
        Some((names, secret))
    });
    lists.flat_map(|(names, secret)| {
        let names = names.split([',', ' ']).filter(|name| !name.is_empty());
        names.map(move |name| (name.to_lowercase(), secret))
    })
}

impl Hosts {
    pub fn of(services: &Services) -> Hosts {
        let apps = services.apps(&PathId::root()).into_iter();
        Hosts(apps.map(|view| view.definition).collect())
    }

    pub(crate) fn check(&self, caller: &Caller, id: &PathId, new: &TaskSpec) -> Result<(), String> {
        let labels = new
            .labels
            .iter()
            .cloned()
            .filter_map(|label| Some((label.key, label.value?)))
            .collect();
        let claims = hosts(&labels).filter_map(|(host, secret)| Some((host, secret?)));
        // Collect a list per host, because two ports may use different secrets for the same host
        // name.
        let mut secrets: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        claims.for_each(|(host, secret)| secrets.entry(host).or_default().push(secret));
        if secrets.is_empty() {
            return Ok(());
        }
        let apps = || self.0.iter().map(|definition| &*definition.app);
        // Skip the host names for which this app already has a certificate. Otherwise another team
        // could block updates of this app by claiming the same name later.
        let own = apps().filter(|app| app.id == *id);
        for (host, _) in own
            .flat_map(|app| hosts(&app.labels))
            .filter(|(_, tls)| tls.is_some())
        {
            secrets.remove(&host);
        }
        let others =
            apps().filter(|app| !caller.may(Action::UpdateApps, &Object::app(app.id.as_str())));
        let mut taken = others.flat_map(|app| hosts(&app.labels));
        let differs = |(host, secret): &(String, Option<&str>)| {
            let mut own = secrets.get(host).into_iter().flatten();
            own.any(|own| Some(*own) != *secret)
        };
        match taken.find(differs) {
            None => Ok(()),
            Some((host, _)) => {
                let what =
                    format!("choose the certificate of {host}, which another team's app serves");
                Err(caller.forbid(Action::UpdateApps, &Object::app(id.as_str()), &what))
            }
        }
    }
}
