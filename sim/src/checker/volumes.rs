//! Checks that created volumes exist and keep their data until a framework or an operator requests
//! their destruction.

use super::Broken;
use super::words::or_none;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::model::ResourceOperation;
use tepui_core::resources::{Resources, Role};

/// Identifies a volume: its id is unique within a role.
type Key = (Role, Arc<str>);

/// The name of the invariant that this module checks.
const KEPT: &str = "volumes.data-is-kept";

/// Checks that agents do not lose persistent volumes unless their destruction was requested. Agents
/// are identified by the slots of their nodes.
#[derive(Debug, Default)]
pub struct VolumeChecker {
    /// Volumes that were reported as created, and may contain data.
    kept: BTreeMap<usize, BTreeSet<Key>>,
    /// Volumes that a framework or an operator has requested to destroy, whether or not the request
    /// succeeded.
    doomed: BTreeSet<Key>,
}

impl VolumeChecker {
    /// Called when a framework or an operator requests an operation.
    pub fn on_asked(&mut self, operation: &ResourceOperation) {
        if let ResourceOperation::Destroy { volumes } = operation {
            self.doomed.extend(keys(volumes));
        }
    }

    /// Called when an agent reports that an operation is done.
    pub fn on_done(&mut self, agent: usize, operation: &ResourceOperation) {
        match operation {
            ResourceOperation::Create { volumes } => {
                self.kept.entry(agent).or_default().extend(keys(volumes));
            }
            ResourceOperation::Destroy { volumes } => self.forget(agent, volumes),
            ResourceOperation::Reserve { .. }
            | ResourceOperation::Unreserve { .. }
            | ResourceOperation::Grow { .. }
            | ResourceOperation::Shrink { .. } => {}
        }
    }

    /// Called when an agent deletes the data in these volumes.
    ///
    /// # Errors
    /// If one of the volumes may contain data, and no request was made to destroy it.
    pub fn on_wiped(&mut self, agent: usize, volumes: &Resources) -> Result<(), Broken> {
        let kept = self.kept.get(&agent);
        let lost = keys(volumes)
            .find(|key| kept.is_some_and(|kept| kept.contains(key)) && !self.doomed.contains(key));
        self.forget(agent, volumes);
        Broken::unless(lost.is_none(), KEPT, || {
            let lost = or_none(lost.map(|(_, id)| id));
            format!("volume {lost} is wiped without a request to destroy it")
        })
    }

    /// Called when an agent reports its resources to a master.
    ///
    /// # Errors
    /// If a volume is missing without a request to destroy it.
    pub fn on_report(&self, agent: usize, total: &Resources) -> Result<(), Broken> {
        let Some(kept) = self.kept.get(&agent).filter(|kept| !kept.is_empty()) else {
            return Ok(());
        };
        let there: BTreeSet<Key> = keys(total).collect();
        let mut missing = kept.difference(&there);
        let lost = missing.find(|key| !self.doomed.contains(key));
        Broken::unless(lost.is_none(), KEPT, || {
            let lost = or_none(lost.map(|(_, id)| id));
            format!("volume {lost} is missing; the agent has {total}")
        })
    }

    /// Called when an agent's disk is lost, with all volumes on it.
    pub fn on_wipe(&mut self, agent: usize) {
        self.kept.remove(&agent);
    }

    fn forget(&mut self, agent: usize, volumes: &Resources) {
        if let Some(kept) = self.kept.get_mut(&agent) {
            for key in keys(volumes) {
                kept.remove(&key);
            }
        }
    }
}

fn keys(volumes: &Resources) -> impl Iterator<Item = Key> {
    volumes.iter().filter_map(|item| {
        let role = item.kind.reserved_role()?.clone();
        Some((role, item.kind.volume()?.id.clone()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::resources::{
        Disk, Reservation, ReservationType, Resource, ResourceKind, Scalar, Value, Volume,
    };

    fn volume(id: &str) -> Resources {
        let mut kind = ResourceKind::plain("disk");
        kind.reservations.push(Reservation {
            kind: ReservationType::Dynamic,
            role: Role::new("store").expect("a good role"),
            principal: None,
            labels: Vec::new(),
        });
        kind.disk = Some(Disk {
            volume: Some(Volume::new(id, "data")),
            source: None,
        });
        let size = Value::Scalar(Scalar::from_units(64));
        Resources::new([Resource::new(kind, size)]).expect("one volume")
    }

    #[test]
    fn only_what_was_doomed_may_go() {
        let mut checker = VolumeChecker::default();
        let volumes = volume("a");
        let create = ResourceOperation::Create {
            volumes: volumes.clone(),
        };
        let destroy = ResourceOperation::Destroy {
            volumes: volumes.clone(),
        };
        let nothing = Resources::EMPTY;
        assert!(checker.on_wiped(1, &volumes).is_ok(), "it has no data yet");
        checker.on_done(1, &create);
        assert!(checker.on_report(1, &volumes).is_ok());
        assert!(checker.on_report(2, &nothing).is_ok(), "another agent");
        assert!(checker.on_report(1, &nothing).is_err());
        assert!(checker.on_report(1, &volume("b")).is_err());
        checker.on_asked(&destroy);
        assert!(checker.on_report(1, &nothing).is_ok());
        assert!(checker.on_wiped(1, &volumes).is_ok());

        let volumes = volume("c");
        let create = ResourceOperation::Create {
            volumes: volumes.clone(),
        };
        checker.on_done(1, &create);
        assert!(checker.on_wiped(1, &volumes).is_err());
        checker.on_done(1, &create);
        checker.on_wipe(1);
        assert!(checker.on_report(1, &nothing).is_ok(), "its disk is lost");
    }
}
