//! The offers: how they are made, rescinded, declined and accepted.

mod accept;
mod making;
mod memory;
mod pool;
mod records;
mod validation;

pub use memory::{OfferMemory, OfferOutcome, PAST_OFFERS_MAX, PastOffer};

pub(super) use making::capped;
pub(super) use records::Offers;
