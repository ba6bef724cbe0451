//! Two of Mesos' formats: the notation for a [`duration`], and the framing of records in a stream
//! ([`recordio`]).

pub mod duration;
pub mod recordio;
