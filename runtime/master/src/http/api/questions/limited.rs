//! Hides the names of other teams from a caller with limited permissions.

use super::super::{Mirror, rights};
use tepui_api::model::Cluster;
use tepui_api::view::{Cause, WhyQuestion};
use tepui_core::access::{Action, Object};
use tepui_process::access::Caller;

/// The cluster as one caller sees it.
pub struct Seen<'a> {
    mirror: &'a Mirror,
    /// A copy of the cluster that is filtered to what the caller may view. `None` if the caller may
    /// view everything, in which case `mirror` is used directly.
    own: Option<Cluster>,
}

impl<'a> Seen<'a> {
    /// Creates the view of the cluster that `caller` may see, for answering `question`. Fails if
    /// the question names a role that the caller may not view.
    pub(crate) async fn new(
        mirror: &'a Mirror,
        caller: &Caller,
        question: &WhyQuestion,
    ) -> Result<Seen<'a>, String> {
        if caller.sees_all() {
            return Ok(Seen { mirror, own: None });
        }
        if !question.role.is_empty() {
            caller
                .decide(Action::ViewRoles, &Object::role(&question.role))
                .map_err(|error| error.message)?;
        }
        let copied = mirror.clone();
        let caller = caller.clone();
        let filter = move || copied.read(|whole| rights::filtered(&caller, whole));
        let own = tepui_spawn::spawn_blocking(filter)
            .await
            .ok()
            .flatten()
            .flatten();
        let own = Some(own.ok_or("No master leads. Try again in a moment.")?);
        Ok(Seen { mirror, own })
    }

    /// Calls `read` with the part of the cluster that the caller may see, and returns its result.
    /// Otherwise like [`Mirror::read`].
    pub fn read<T>(&self, read: impl FnOnce(&Cluster) -> T) -> Option<T> {
        match &self.own {
            Some(own) => Some(read(own)),
            None => self.mirror.read(read),
        }
    }

    /// Replaces the allocator's explanation with a generic one, because it would reveal the roles,
    /// frameworks and tasks of others.
    pub fn without_others(&self, cause: Cause) -> Cause {
        if self.own.is_none() {
            return cause;
        }
        let text = match cause.id.as_str() {
            "B7" => "Launches of its scheduler fail.",
            "C2" => "What is free is kept for the guarantees of other roles.",
            "C3" => "Other frameworks have a smaller share, and get offers first.",
            "D2" => "What is free is reserved for other roles.",
            "D4" => "Other frameworks have offers that they have not answered.",
            _ => &cause.text,
        };
        Cause {
            text: text.to_owned(),
            remedies: Vec::new(),
            ..cause
        }
    }
}
