//! How frameworks answer offers, and request or suppress them.

use crate::ids::OfferId;
use crate::message::scheduler::Call;
use crate::model::{Filters, Offer, OfferOperation, TaskInfo};
use crate::outbox::Outbox;
use crate::scheduler::Action;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Whether the framework receives offers at the moment. While it needs none, it suppresses them, so
/// that other frameworks receive more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interest {
    suppressed: bool,
}

impl Interest {
    /// Sets whether the framework `wants` offers. Sends `REVIVE` or `SUPPRESS` if that has changed.
    pub fn update(&mut self, wants: bool, out: &mut Outbox<Action>) {
        if wants != self.suppressed {
            return;
        }
        self.suppressed = !wants;
        let roles = Vec::new();
        out.push(Action::Call(if wants {
            Call::Revive { roles }
        } else {
            Call::Suppress { roles }
        }));
    }
}

/// Returns the filter for unused resources, which sets how long the master does not offer them
/// again. If the framework is `idle`, that is `refuse`. If it has waiting tasks, it is only a few
/// seconds, because the agent may have more free resources by then.
#[must_use]
pub fn filters(idle: bool, refuse: Duration) -> Filters {
    if idle {
        Filters { refuse }
    } else {
        Filters::DEFAULT
    }
}

/// Answers every offer. `tasks` contains one list for each offer, in the same order. The offer is
/// accepted to launch these tasks, or declined if the list is empty.
pub fn answer(
    offers: &[Arc<Offer>],
    tasks: Vec<Vec<Arc<TaskInfo>>>,
    filters: Filters,
    out: &mut Outbox<Action>,
) {
    let mut unused = Vec::new();
    for (offer, tasks) in offers.iter().zip(tasks) {
        if tasks.is_empty() {
            unused.push(offer.id.clone());
        } else {
            out.push(accept(offer.id.clone(), tasks, filters));
        }
    }
    if !unused.is_empty() {
        out.push(Action::Call(Call::Decline {
            offer_ids: unused,
            filters,
        }));
    }
}

/// The call that launches tasks on one offer.
#[must_use]
pub fn accept(offer_id: OfferId, tasks: Vec<Arc<TaskInfo>>, filters: Filters) -> Action {
    Action::Call(Call::Accept {
        offer_ids: vec![offer_id],
        operations: vec![OfferOperation::Launch(tasks)],
        filters,
    })
}
