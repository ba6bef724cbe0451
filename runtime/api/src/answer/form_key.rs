//! The key that a form of the web UI carries, so that it has one effect however often it is sent.

use super::{Context, Parameters};
use crate::time::Moment;
use std::fmt;
use std::hash::{BuildHasher, RandomState};

/// Identifies one copy of a form. It is in the form's field `key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FormKey {
    /// The election of the leader that has rendered the form.
    pub elected_at: Moment,
    pub rendered_at: Moment,
    random: u64,
}

impl FormKey {
    #[must_use]
    pub fn new(context: &Context<'_>) -> FormKey {
        FormKey {
            elected_at: context.cluster.about.elected_at,
            rendered_at: context.request.now,
            // Each `RandomState` has other random keys.
            random: RandomState::new().hash_one(()),
        }
    }

    /// The key in the body of a submitted form.
    #[must_use]
    pub fn in_form(body: &str) -> Option<FormKey> {
        let form = Parameters::parse(body);
        let mut numbers = form.get("key").split('-');
        let mut next = || u64::from_str_radix(numbers.next()?, 16).ok();
        Some(FormKey {
            elected_at: Moment(next()?),
            rendered_at: Moment(next()?),
            random: next()?,
        })
    }
}

impl fmt::Display for FormKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FormKey {
            elected_at,
            rendered_at,
            random,
        } = self;
        write!(f, "{:x}-{:x}-{random:x}", elected_at.0, rendered_at.0)
    }
}
