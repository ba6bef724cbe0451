//! Gives a generated cluster a site: domains, load balancers, masters on the agents' hosts, backups
//! and a dependency. Compares what answers after a change with what was predicted.

use crate::apps::{Kind, pick};
use crate::change::Change;
use crate::cluster::Cluster;
use crate::state::Truth;
use crate::tools::{Answer, Prediction};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_capacity::Capacity;
use tepui_capacity::impact::{Lasts, units};
use tepui_core::rng::Rng;
use tepui_export::Export;

/// The variable that names the app without which a real program answers no request.
pub const NEEDS: &str = "NEEDS";

/// Where the parts of a site run. By default, there is one master on a host of its own.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The hosts with a master.
    pub masters: Vec<String>,
    /// The hosts with a load balancer.
    pub balancers: Vec<String>,
    /// An app, and the app that it needs.
    pub dependency: Option<(String, String)>,
}

/// What clients see at one moment.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    pub has_leader: bool,
    /// Whether each domain answers.
    pub domains: BTreeMap<String, bool>,
}

/// The domain of the app with this id.
pub fn domain_of(id: &str) -> String {
    format!("{}.example", id[1..].replace('/', "-"))
}

impl Cluster {
    pub fn add_site(&mut self, rng: &mut Rng) {
        self.features.push("domains and load balancers");
        self.site.balancers = vec![pick(rng, &self.hosts), pick(rng, &self.hosts)];
        self.site.balancers.truncate(1 + rng.below(2) as usize);
        self.site.balancers.dedup();
        let count = pick(rng, &[1, 3, 3]);
        let is_cut = |host: &&String| self.steps.iter().any(|step| step["power_cut"] == **host);
        // Without a leader, the history would end in no export.
        if self.hosts[..count].iter().filter(is_cut).count() <= count / 2 {
            self.site.masters = self.hosts[..count].to_vec();
            // Without it, the lost leader's successor waits longer for its agent than a case lasts.
            self.empty.settings.agent_failover_timeout = Some(Duration::from_secs(20));
            self.features.push("masters on the hosts of agents");
        }
        let has_port = |kind| !matches!(kind, Kind::ReservedOnly | Kind::Pod);
        let needed = pick(rng, &self.apps).id;
        for app in self.apps.iter_mut().filter(|app| has_port(app.kind)) {
            let definition = &mut app.definition;
            if definition["publish"].is_null() {
                definition["publish"] = json!([{ "domain": domain_of(&app.id), "tls": "none" }]);
            }
            if app.kind == Kind::Volume {
                definition["backup"] = json!({ "every": "daily" });
            }
            let is_free = self.site.dependency.is_none() && definition["dependsOn"].is_null();
            if is_free && app.id != needed && app.kind != Kind::Secret && rng.chance(1, 3) {
                definition["dependencies"] = json!([needed]);
                definition["env"] = json!({ NEEDS: needed });
                self.site.dependency = Some((app.id.clone(), needed.clone()));
                self.features.push("an app that needs another");
            }
            for first in &mut self.first {
                let members = match first.get_mut("apps").and_then(Value::as_array_mut) {
                    Some(members) => members.as_mut_slice(),
                    None => std::slice::from_mut(first),
                };
                if let Some(own) = members.iter_mut().find(|one| one["id"] == app.id) {
                    own.clone_from(definition);
                }
            }
        }
    }
}

impl Seen {
    /// The domains that answer here, except those of the apps that `change` removes.
    fn promised<'a>(&'a self, change: &Change) -> impl Iterator<Item = &'a String> {
        let removed = change
            .replaced_group()
            .map(|group| domain_of(&format!("{group}/app")));
        let answering = self.domains.iter().filter(|(_, answers)| **answers);
        (answering.map(|(domain, _)| domain)).filter(move |one| Some(*one) != removed.as_ref())
    }

    fn answers(&self, domain: &str) -> bool {
        self.domains.get(domain).is_some_and(|answers| *answers)
    }

    /// How the site has failed, if it has. `before` is from before the change.
    pub fn failure(&self, before: &Seen, change: &Change) -> Option<Truth> {
        if !self.has_leader {
            return Some(Truth::NoLeader);
        }
        let silent = before.promised(change).find(|one| !self.answers(one))?;
        Some(Truth::Silent(silent.clone()))
    }

    /// Pairs each statement of `tepui risks` about the loss of a host with what has happened: one
    /// about the leader, and one for each domain that answered `before`. An outage that lasts
    /// longer than `within` counts as lasting.
    pub fn beside_risks(
        &self,
        before: &Seen,
        export: &Export,
        change: &Change,
        within: Duration,
    ) -> Vec<(Truth, Answer)> {
        let mut all = units(export).into_iter();
        let unit = all.find(|unit| Some(unit.selector.as_str()) == change.host());
        let capacity = Capacity::of(export).expect("the master created the export");
        let (_, impact) = capacity.lose(&unit.expect("the lost host answered"));
        let leader = match impact.has_leader() {
            true => Prediction::Fits,
            false => Prediction::Wrong,
        };
        let truth = match self.has_leader {
            true => Truth::Well,
            false => Truth::NoLeader,
        };
        let mut pairs = vec![(truth, (leader, format!("{:?}", impact.masters)))];
        for domain in before.promised(change) {
            let stop = impact.stops.iter().find(|one| one.domains.contains(domain));
            let prediction = match stop.map(|stop| stop.lasts) {
                None => Prediction::Fits,
                Some(Lasts::UpTo(delay)) if delay < within => Prediction::Fits,
                Some(Lasts::Unknown | Lasts::UpTo(_)) => Prediction::NoVerdict,
                Some(_) => Prediction::Wrong,
            };
            let truth = match self.answers(domain) {
                true => Truth::Well,
                false => Truth::Silent(domain.clone()),
            };
            pairs.push((truth, (prediction, format!("{domain}: {stop:?}"))));
        }
        pairs
    }
}
