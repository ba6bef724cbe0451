//! Operators' requests, and what operators have configured: quotas, weights, and marks on agents.

mod drain;
mod outcomes;
mod procedures;
mod quota;
mod records;
mod requests;
mod steer;
mod weights;
mod whitelist;

pub(super) use records::Operator;
pub(super) use requests::failure;
pub use whitelist::Whitelist;
