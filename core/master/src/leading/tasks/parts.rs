//! Interns the equal parts of tasks, so that each is stored once. With many tasks, separate copies
//! would take most of the leader's memory.

use alloc::collections::BTreeSet;
use serde::{Deserialize, Serialize};
use tepui_core::resources::Resources;

/// The maximum number of distinct resource sets that are interned. When it is reached, the cache is
/// cleared.
const RESOURCES_MAX: usize = 4_096;

/// A cache of the distinct resource sets of tasks, so that tasks with equal resources share one
/// copy in memory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Parts {
    resources: BTreeSet<Resources>,
}

impl Parts {
    /// Replaces `resources` by the shared copy from an earlier task with equal resources, if there
    /// is one.
    pub fn share(&mut self, resources: &mut Resources) {
        if resources.has_volumes() {
            // Do not share resources with volumes. Tasks may mount the same volume in different
            // ways, and the comparison of resources ignores that difference.
            return;
        }
        if let Some(known) = self.resources.get(resources) {
            *resources = known.clone();
            return;
        }
        if self.resources.len() == RESOURCES_MAX {
            self.resources.clear();
        }
        self.resources.insert(resources.clone());
    }
}

/// Replaces `own` by `known` if they are equal.
pub fn reuse<T: Clone + PartialEq>(own: &mut Option<T>, known: Option<&T>) {
    if own.as_ref() == known {
        *own = known.cloned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::resources::{Disk, Resource, ResourceKind, Scalar, Value, Volume};

    fn mounted_at(path: &str) -> Resources {
        let kind = ResourceKind {
            disk: Some(Disk {
                volume: Some(Volume::new("v", path)),
                source: None,
            }),
            ..ResourceKind::plain("disk")
        };
        let value = Value::Scalar(Scalar::from_units(1));
        Resources::new([Resource::new(kind, value)]).unwrap()
    }

    #[test]
    fn a_volume_stays_where_its_task_mounts_it() {
        let mut parts = Parts::default();
        let mut first = mounted_at("a");
        let mut second = mounted_at("b");
        assert_eq!(first, second);
        parts.share(&mut first);
        parts.share(&mut second);
        let path = |resources: &Resources| {
            let volume = resources.iter().find_map(|item| item.kind.volume());
            volume.unwrap().container_path.clone()
        };
        assert_eq!((&*path(&first), &*path(&second)), ("a", "b"));
    }
}
