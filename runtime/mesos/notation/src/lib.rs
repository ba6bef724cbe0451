//! How Mesos writes a [`duration`], and the records of a stream ([`recordio`]).

pub mod duration;
pub mod recordio;
