//! Puts a generated cluster and its apps on the cluster network.

use crate::apps::{Drawn, Kind};
use crate::cluster::Cluster;
use serde_json::json;
use std::sync::Arc;
use tepui_apps::{Request, RoutingRequest};
use tepui_core::model::HostRef;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_export::{Apps, Scheduler};
use tepui_network::{HostReport, Poll, Settings, Tunnel};

impl Drawn {
    /// Moves the app to the cluster network, and publishes a domain for it. Apps whose kind is
    /// about the ports of hosts stay as they are.
    pub fn join_network(&mut self) {
        if matches!(self.kind, Kind::FixedPort | Kind::ReservedOnly) {
            return;
        }
        let app = &mut self.definition;
        app["networks"] = json!([{ "mode": "container" }]);
        app["allowFrom"] = json!(["/"]);
        let domain = crate::site::domain_of(&self.id);
        app["publish"] = json!([{ "domain": domain, "port": 80 }]);
        if self.kind != Kind::Pod {
            // Without a host port, the scheduler's checks need the task's own address.
            app["container"]["type"] = "MESOS".into();
            app["container"]["portMappings"] = json!([{ "containerPort": 80 }]);
        }
    }
}

impl Cluster {
    /// Enables the network, which sometimes one host cannot use, and moves most apps to it.
    pub fn add_network(&mut self, rng: &mut Rng) {
        self.has_network = true;
        self.features.push("the cluster network");
        for app in self.apps.iter_mut().filter(|_| rng.chance(3, 4)) {
            app.join_network();
            if let Some(first) = self.first.iter_mut().find(|one| one["id"] == app.id) {
                first.clone_from(&app.definition);
            }
        }
        let settings = Settings::new(Tunnel::Vxlan);
        let mut requests = vec![RoutingRequest::SetNetwork(Some(settings))];
        let unusable = rng.below(2 * self.hosts.len() as u64) as usize;
        for (number, (id, agent)) in self.empty.agents.iter().enumerate() {
            let mut report = HostReport {
                agent_id: id.clone(),
                hostname: agent.info.hostname.clone(),
                address: format!("192.0.2.{number}"),
                public_key: String::new(),
                subnet: None,
                problem: None,
                unresponsive: [].into(),
                drop_large_packets: [].into(),
                balancer_problem: None,
            };
            if number == unusable {
                report.problem = Some("nft is not installed".into());
                self.features.push("a host that cannot use the network");
            }
            let applied = None;
            requests.push(RoutingRequest::Poll {
                host: HostRef::Agent(id.clone()),
                poll: Poll { applied, report },
            });
        }
        self.store(requests);
    }

    /// Adds what the scheduler stores for `requests` to the empty cluster.
    fn store(&mut self, requests: Vec<RoutingRequest>) {
        let now = Now {
            mono: Time::ZERO,
            wall: self.empty.taken_at,
        };
        let framework = &mut self.empty.frameworks[0];
        let apps = framework.apps().expect("it is the scheduler of apps");
        let mut services = apps.restore(now.wall).expect("it has no entries");
        for request in requests {
            let answer = services.on_request(now, Request::Routing(request), &mut Step::default());
            answer.expect("it is valid");
        }
        let apps = Apps::new(apps.config.clone(), services.entries());
        framework.scheduler = Some(Scheduler::Apps(Arc::new(apps)));
    }
}
