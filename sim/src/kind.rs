//! The name of a message, taken from its serde representation.
//!
//! Scripted faults select messages by name: `drop: { kind: accept }`. A visitor collects the
//! names of the enum variants, so there is no list of all messages to keep up to date.

use crate::hash::walk::{Step, Stop, Visitor, walk};
use serde::Serialize;

/// The names of a message's nested enum variants, outermost first, in lower case with dashes, such
/// as `["event", "offers"]`.
#[must_use]
pub fn names<T: Serialize + ?Sized>(message: &T) -> Vec<String> {
    let mut namer = Namer::default();
    // Ignore the error: it only means that the visitor stopped early because the name is complete.
    let _ = walk(message, &mut namer);
    namer.names
}

/// Whether a message matches the kind in a scripted fault: any part of its path (`update`), or the
/// whole path with dots (`update.finished`).
#[must_use]
pub fn matches<T: Serialize + ?Sized>(message: &T, kind: &str) -> bool {
    let names = names(message);
    names.iter().any(|name| name == kind) || names.join(".") == kind
}

/// How many nested variants a name has at most. Deeper variants are part of the message's content.
const DEPTH_MAX: usize = 2;

#[derive(Default)]
struct Namer {
    names: Vec<String>,
}

impl Visitor for Namer {
    fn option(&mut self, _: bool) -> bool {
        false
    }

    /// Stops at a list, because its items are not part of the name.
    fn list(&mut self, _: Option<usize>) -> Step {
        Err(Stop)
    }

    fn variant(&mut self, _: u32, name: &'static str, has_named_fields: bool) -> Step {
        let mut text = String::with_capacity(name.len() + 4);
        for (i, c) in name.chars().enumerate() {
            if c.is_ascii_uppercase() && i > 0 {
                text.push('-');
            }
            text.push(c.to_ascii_lowercase());
        }
        self.names.push(text);
        // Stop at a variant with named fields, because these fields are the message's content and
        // not part of its name.
        match self.names.len() < DEPTH_MAX && !has_named_fields {
            true => Ok(()),
            false => Err(Stop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::message::scheduler::{Call, CallId, Event, ToMaster, ToScheduler};

    #[test]
    fn a_message_is_named_by_its_variants() {
        let offers = ToScheduler::Event(Event::Offers(Vec::new()));
        assert_eq!(names(&offers), ["event", "offers"]);
        let call = ToMaster {
            id: CallId(1),
            framework_id: None,
            call: Call::Teardown,
        };
        assert_eq!(names(&call), ["teardown"]);
        assert!(matches(&offers, "offers") && matches(&offers, "event.offers"));
        assert!(matches(&offers, "event") && !matches(&offers, "rescind"));
    }
}
