//! Sample responses of a `tepui service` that has named volumes.

use crate::schedulers::{Call, Reply};

/// Responds like [`super::reply`], but `/shop/web` mounts the volumes `/shop/data` and
/// `/shop/uploads`, and `/shop/old` is unused. A change of the group `/shop` renames `data` to
/// `files`. A new app starts with an empty volume, which is named if the app is in `/shop`.
#[must_use]
pub fn with_named_volumes(call: &Call) -> Reply {
    if let Some(reply) = super::changes::with_named_volumes(call) {
        return reply;
    }
    let mut reply = super::reply(call);
    super::volumes::add_named(call, &mut reply);
    reply
}
