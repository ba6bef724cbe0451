//! Which principal a framework belongs to.
//!
//! A new leader learns of frameworks from schedulers and agents, and in a secure cluster it trusts
//! neither. So the registry stores the owner before a scheduler receives the framework's id.

use super::super::Leading;
use super::super::out::Out;
use super::changes::Change;
use super::rights::{deny, describe_as};
use super::validation;
use crate::Subscriber;
use crate::registry::Operation;
use alloc::format;
use alloc::sync::Arc;
use tepui_core::access::{Action, Mode};
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::Reject;
use tepui_core::model::FrameworkInfo;

/// The maximum number of frameworks of a principal that is not an administrator.
const OWNED_MAX: usize = 1_024;

/// How many frameworks all principals may have together.
const OWNERS_MAX: usize = 1 << 16;

impl Leading {
    /// Checks that a scheduler may subscribe with this description, and sets its principal. A new
    /// framework of a principal also receives its id here.
    pub(super) fn admit_framework(
        &mut self,
        peer: Peer,
        subscriber: Option<&Subscriber>,
        info: &mut Arc<FrameworkInfo>,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        let Some(subscriber) = subscriber else {
            let owner = info.id.as_ref().and_then(|id| self.frameworks.owner(id));
            let is_another = owner.is_some() && owner != info.principal.as_ref();
            return match is_another {
                true => Err(Reject::Refused(validation::OTHER_PRINCIPAL.into())),
                false => Ok(()),
            };
        };
        validation::framework(info).map_err(Reject::Refused)?;
        describe_as(subscriber, info, out)?;
        match &info.id {
            Some(id) if !self.may_subscribe_as(subscriber, id) => {
                let why = format!(
                    "Not authorized to subscribe as framework {id}: it does not belong to the \
                     principal '{}'. Subscribe without an id for a new framework",
                    subscriber.principal
                );
                return Err(deny(subscriber, Action::RegisterFrameworks, why, out));
            }
            Some(id) if self.lacks_owner(id) => self.has_room_for(subscriber)?,
            None if !self.peers.contains_key(&peer) => {
                // A scheduler repeats its subscription if the answer is slow. Reuse the id that was
                // generated for its first attempt.
                let id = match self.frameworks.changes.drawn_for(peer) {
                    Some(id) => id.clone(),
                    None => {
                        self.has_room_for(subscriber)?;
                        let id = self.frameworks.next_id();
                        self.store_owner(id.clone(), subscriber, true, out);
                        id
                    }
                };
                Arc::make_mut(info).id = Some(id);
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    fn may_subscribe_as(&self, subscriber: &Subscriber, id: &FrameworkId) -> bool {
        if let Some(owner) = self.frameworks.owner(id) {
            return *owner == subscriber.principal;
        }
        // An instance of a replicated scheduler was already authorized when it was elected. A
        // removed framework passes here because a later check rejects it with the usual error.
        if subscriber.is_instance() || self.frameworks.is_removed(id) {
            return true;
        }
        // Spark's dispatcher gives each of its drivers a framework id that consists of the
        // dispatcher's own id and a suffix. So allow a new id if the principal owns a framework
        // whose id is a prefix of it.
        let mut parents = id
            .as_str()
            .match_indices('-')
            .filter_map(|(end, _)| FrameworkId::new(&id.as_str()[..end]).ok());
        if self.frameworks.find(id).is_none()
            && parents.any(|parent| self.frameworks.owner(&parent) == Some(&subscriber.principal))
        {
            return true;
        }
        // The framework has no owner: either it was created before the cluster was secured, or the
        // scheduler has invented the id.
        let is_securing = self.access.mode < Mode::Secure;
        let known = self
            .frameworks
            .find(id)
            .map(|index| &self.frameworks[index]);
        let known = known.filter(|known| known.has_subscribed || is_securing);
        match known.and_then(|known| known.info.principal.as_ref()) {
            Some(principal) => *principal == subscriber.principal,
            None => is_securing || subscriber.rights.is_admin(),
        }
    }

    fn has_room_for(&self, subscriber: &Subscriber) -> Result<(), Reject> {
        let principal = &subscriber.principal;
        let owners = self.frameworks.owners();
        let (count, most, whose) = match owners.len() {
            _ if subscriber.is_instance() => return Ok(()),
            all if all >= OWNERS_MAX || subscriber.rights.is_admin() => {
                (all, OWNERS_MAX, "cluster")
            }
            _ => (
                owners.filter(|owner| *owner == principal).count(),
                OWNED_MAX,
                "principal",
            ),
        };
        if count < most {
            return Ok(());
        }
        let why = format!("the {whose} has {most} frameworks already: tear some down first");
        Err(Reject::Refused(why))
    }

    pub(super) fn lacks_owner(&self, id: &FrameworkId) -> bool {
        self.frameworks.owner(id).is_none() && !self.frameworks.is_removed(id)
    }

    pub(super) fn store_owner(
        &mut self,
        framework_id: FrameworkId,
        subscriber: &Subscriber,
        is_new: bool,
        out: &mut Out<'_>,
    ) {
        let principal = subscriber.principal.clone();
        let operation = Operation::SetFrameworkOwner {
            framework_id,
            principal,
        };
        let change = Change {
            is_new,
            ..Change::default()
        };
        self.store_change(change, operation, out);
    }

    /// Returns the framework description that the leader should record, given the `info` that an
    /// agent has reported. `None` if `info` is invalid.
    pub(in super::super) fn reported_framework(
        &self,
        id: &FrameworkId,
        info: &Arc<FrameworkInfo>,
    ) -> Option<Arc<FrameworkInfo>> {
        let mut info = info.clone();
        if !self.is_guarded() {
            return Some(info);
        }
        validation::framework(&info).ok()?;
        let owner = self.frameworks.owner(id);
        if owner.is_some() || self.access.mode == Mode::Secure {
            Arc::make_mut(&mut info).principal = owner.cloned();
        }
        Some(info)
    }

    /// Handles another agent's report of a known framework. The longest failover timeout wins, so
    /// that a compromised agent cannot get the framework removed early by reporting it first.
    pub(in super::super) fn on_reported_again(
        &mut self,
        index: FrameworkIndex,
        info: &FrameworkInfo,
        out: &Out<'_>,
    ) {
        let known = &self.frameworks[index];
        let is_longer = info.failover_timeout > known.info.failover_timeout;
        if self.is_guarded() && !known.has_subscribed && is_longer {
            let mut longer = known.info.clone();
            Arc::make_mut(&mut longer).failover_timeout = info.failover_timeout;
            self.frameworks.describe(index, &longer);
            self.start_failover(index, self.config.agent_reregister_timeout, out);
        }
    }
}
