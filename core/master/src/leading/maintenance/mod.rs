//! Scheduled maintenance: the machines that are or will be down, and inverse offers, which ask
//! frameworks to leave the agents on these machines.

mod asking;
mod machines;
mod records;

pub(super) use records::InverseOffers;
