//! Lends the apps to an event handler, or to the orders of a machine.

use super::{Services, Turn};
use crate::Writes;
use crate::catalog::Catalog;
use crate::definition::PathId;
use crate::deployments::Deployments;
use crate::routing::Routing;
use crate::service::{Context, Service, Shared};
use crate::volumes::Volumes;
use alloc::collections::{BTreeMap, BTreeSet};
use tepui_core::time::Now;

/// The fields of [`Services`] that a change of an app needs. A machine sees this only as its
/// `Host`.
pub(super) struct AppsMut<'a> {
    pub catalog: &'a mut Catalog,
    pub services: &'a mut BTreeMap<PathId, Service>,
    pub touched: &'a mut BTreeSet<PathId>,
    pub shared: &'a mut Shared,
    budget: &'a mut usize,
    routing: &'a Routing,
}

impl AppsMut<'_> {
    /// Returns an app's service, which is its runtime state, and the context through which its
    /// methods reach shared state and record writes. `None` for an unknown app.
    pub fn open<'a>(
        &'a mut self,
        id: &PathId,
        now: Now,
        step: &'a mut Writes,
    ) -> Option<(&'a mut Service, Context<'a>)> {
        let service = self.services.get_mut(id)?;
        let cx = Context {
            now,
            shared: self.shared,
            archive: &mut self.catalog.archive,
            network: self.routing,
            step,
            budget: self.budget,
        };
        Some((service, cx))
    }

    /// Like [`Self::open`], and also schedules the app to converge at the end of the step. To
    /// converge is to launch and kill tasks until they match the app's definition, so use this
    /// whenever the caller may change what the app needs.
    pub fn touch<'a>(
        &'a mut self,
        id: &PathId,
        now: Now,
        step: &'a mut Writes,
    ) -> Option<(&'a mut Service, Context<'a>)> {
        if self.services.contains_key(id) {
            self.touched.insert(id.clone());
        }
        self.open(id, now, step)
    }
}

impl Services {
    /// Borrows the apps separately from the two machines that change them.
    pub(super) fn split(&mut self) -> (AppsMut<'_>, &mut Deployments, &mut Volumes) {
        let apps = AppsMut {
            catalog: &mut self.catalog,
            services: &mut self.services,
            touched: &mut self.touched,
            shared: &mut self.shared,
            budget: &mut self.budget,
            routing: &self.routing,
        };
        (apps, &mut self.deployments, &mut self.volumes)
    }

    /// Calls `act` with what [`AppsMut::open`] returns. `None` for an unknown app.
    pub(super) fn with_service<T>(
        &mut self,
        id: &PathId,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Service, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let (mut apps, ..) = self.split();
        let (service, mut cx) = apps.open(id, turn.now, turn.step)?;
        Some(act(service, &mut cx))
    }

    /// Like [`Self::with_service`], and also schedules the app to [converge](AppsMut::touch).
    pub(super) fn touch_service<T>(
        &mut self,
        id: &PathId,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Service, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let result = self.with_service(id, turn, act)?;
        self.touched.insert(id.clone());
        Some(result)
    }
}
