//! Serialises the scheduler without its indices, and rebuilds them when it is read. So recordings
//! of releases that had fewer indices replay correctly.

use super::Services;
use crate::definition::PathId;
use alloc::string::String;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

// With `remote = "Self"`, serde derives inherent functions, which these implementations call.
impl Serialize for Services {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Services::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Services {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Services, D::Error> {
        let mut state = Services::deserialize(deserializer)?;
        for service in state.services.values_mut() {
            service.rebuild_indices();
        }
        let apps = state.catalog.apps(&PathId::root());
        state.ingress.rebuild_indices(apps.map(|one| &*one.app));
        Ok(state)
    }
}

impl Services {
    pub(super) fn check_indices_of_ingress(&self) -> Result<(), String> {
        let apps = self.catalog.apps(&PathId::root());
        if self.ingress.has_exact_indices(apps.map(|one| &*one.app)) {
            Ok(())
        } else {
            Err("the indices of domains and labels differ from the apps".into())
        }
    }
}
