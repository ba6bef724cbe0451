//! Reads from the registry what the app scheduler asks hosts to run. Agents receive it with each
//! heartbeat, and the hosts that run a load balancer get the permissions that it needs.

use parking_lot::RwLock;
use std::sync::{Arc, LazyLock};
use tepui_core::access::{HostId, Rights, Verb};
use tepui_core::model::{HostAssignment, HostRef, HostServices};
use tepui_core::wire;
use tepui_core_master::MasterNode;

static BALANCER_RIGHTS: LazyLock<Arc<Rights>> = LazyLock::new(|| {
    let all = || vec![String::from("%")];
    Arc::new(Rights {
        may: vec![Verb::Balance],
        roles: all(),
        apps: all(),
        jobs: all(),
        secrets: vec![String::from("tls:%")],
        ..Rights::default()
    })
});

/// The current assignment, for handlers that do not ask the node.
#[derive(Clone, Debug, Default)]
pub struct SharedAssignment(Arc<RwLock<Option<Arc<HostAssignment>>>>);

impl SharedAssignment {
    /// The assignment. `None` if the scheduler has stored none, or it cannot be decoded.
    #[must_use]
    pub fn get(&self) -> Option<Arc<HostAssignment>> {
        self.0.read().clone()
    }

    /// The permissions of an agent's certificate, if its host is marked as a load balancer.
    #[must_use]
    pub fn balancer_rights(&self, host: HostId) -> Option<Arc<Rights>> {
        let assignment = self.get()?;
        let balancers = &assignment.services.balancers;
        if balancers.contains_key(&HostRef::Certificate(host.0)) {
            Some(Arc::clone(&BALANCER_RIGHTS))
        } else {
            None
        }
    }
}

/// The parts of the scheduler's record from which an assignment is decoded.
#[derive(Debug)]
struct Source {
    scheduler: String,
    entry: Arc<[u8]>,
}

/// Keeps a [`SharedAssignment`] up to date.
#[derive(Debug, Default)]
pub struct AssignmentReader {
    /// The result.
    pub current: SharedAssignment,
    source: Option<Source>,
}

impl AssignmentReader {
    /// Decodes the assignment again if it has changed. This is called after every input of the
    /// node.
    pub fn observe(&mut self, node: &MasterNode) {
        let record = node.registry().schedulers().get(HostServices::SCHEDULER);
        let entry = record.and_then(|record| record.entries().get(HostServices::KEY));
        match (record, entry) {
            (Some(record), Some(entry)) => self.read(&record.term().address, &entry.0),
            _ => self.clear(),
        }
    }

    fn clear(&mut self) {
        if self.source.take().is_some() {
            *self.current.0.write() = None;
        }
    }

    fn read(&mut self, scheduler: &str, entry: &Arc<[u8]>) {
        // Comparing addresses suffices: `source` keeps its allocation from being reused.
        if let Some(source) = &self.source
            && Arc::ptr_eq(&source.entry, entry)
            && source.scheduler == scheduler
        {
            return;
        }
        self.source = Some(Source {
            scheduler: scheduler.to_owned(),
            entry: Arc::clone(entry),
        });
        *self.current.0.write() = match wire::decode(entry) {
            Ok(services) => Some(Arc::new(HostAssignment {
                scheduler: scheduler.to_owned(),
                services,
            })),
            Err(error) => {
                tracing::warn!(
                    "cannot read the entry '{}' of {}, so hosts keep their current network and \
                     load balancers: {error}",
                    HostServices::KEY,
                    HostServices::SCHEDULER
                );
                None
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::access::{Action, Object};
    use tepui_core::model::BalancerHost;

    fn marking(hosts: &[u64]) -> Arc<[u8]> {
        let mut services = HostServices::default();
        for host in hosts {
            let balancer = BalancerHost {
                hostname: String::from("edge"),
                ip: None,
                http_port: 80,
                https_port: 443,
                trusted_proxies: Vec::new(),
            };
            let host = HostRef::Certificate(*host);
            services.balancers.insert(host, balancer);
        }
        Arc::from(&wire::encode(&services)[..])
    }

    #[test]
    fn only_a_marked_host_may_view_apps() {
        let mut reader = AssignmentReader::default();
        reader.read("a:8080", &marking(&[7]));
        let rights = reader.current.balancer_rights(HostId(7)).unwrap();
        assert!(rights.sees_all());
        assert!(rights.allows(Action::ReportTraffic, &Object::CLUSTER));
        assert!(!rights.allows_some(Action::RunTasks));
        assert!(!rights.allows(Action::ViewSecrets, &Object::secret("db")));
        assert_eq!(reader.current.balancer_rights(HostId(8)), None);

        reader.read("a:8080", &marking(&[8]));
        assert_eq!(reader.current.balancer_rights(HostId(7)), None);
        reader.clear();
        assert_eq!(reader.current.balancer_rights(HostId(8)), None);
    }

    #[test]
    fn the_assignment_follows_the_schedulers_leader() {
        let mut reader = AssignmentReader::default();
        let entry = marking(&[]);
        reader.read("a:8080", &entry);
        reader.read("b:8080", &entry);
        assert_eq!(reader.current.get().unwrap().scheduler, "b:8080");
        reader.read("b:8080", &Arc::from(&b"damaged"[..]));
        assert_eq!(reader.current.get(), None);
    }
}
