//! Resource limits of processes, by Mesos' names.

use super::Error;
use rustix::process::{Resource, Rlimit as Values};
use serde::{Deserialize, Serialize};

/// A limit of the program and its children, see `getrlimit(2)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rlimit {
    /// An index into [`KINDS`].
    kind: u8,
    soft: Option<u64>,
    hard: Option<u64>,
}

const KINDS: [(&str, Resource); 16] = [
    ("RLMT_AS", Resource::As),
    ("RLMT_CORE", Resource::Core),
    ("RLMT_CPU", Resource::Cpu),
    ("RLMT_DATA", Resource::Data),
    ("RLMT_FSIZE", Resource::Fsize),
    ("RLMT_LOCKS", Resource::Locks),
    ("RLMT_MEMLOCK", Resource::Memlock),
    ("RLMT_MSGQUEUE", Resource::Msgqueue),
    ("RLMT_NICE", Resource::Nice),
    ("RLMT_NOFILE", Resource::Nofile),
    ("RLMT_NPROC", Resource::Nproc),
    ("RLMT_RSS", Resource::Rss),
    ("RLMT_RTPRIO", Resource::Rtprio),
    ("RLMT_RTTIME", Resource::Rttime),
    ("RLMT_SIGPENDING", Resource::Sigpending),
    ("RLMT_STACK", Resource::Stack),
];

impl Rlimit {
    /// The limit that Mesos calls `name`. If neither `soft` nor `hard` is set, the resource is
    /// unlimited.
    ///
    /// # Errors
    /// If the name is unknown, only one value is set, or `soft` exceeds `hard`.
    pub fn named(name: &str, soft: Option<u64>, hard: Option<u64>) -> Result<Rlimit, Error> {
        let kind = KINDS.iter().position(|(known, _)| *known == name);
        let kind = kind
            .and_then(|kind| u8::try_from(kind).ok())
            .ok_or_else(|| Error::UnknownLimit(name.to_owned()))?;
        match (soft, hard) {
            (Some(soft), Some(hard)) if soft > hard => Err(Error::SoftLimitTooHigh {
                name: name.to_owned(),
                soft,
                hard,
            }),
            (Some(_), None) | (None, Some(_)) => Err(Error::IncompleteLimit(name.to_owned())),
            _ => Ok(Rlimit { kind, soft, hard }),
        }
    }

    /// Mesos' name of the limit.
    #[must_use]
    pub fn name(&self) -> &'static str {
        KINDS[usize::from(self.kind)].0
    }

    pub(crate) fn resource(self) -> Resource {
        KINDS[usize::from(self.kind)].1
    }

    pub(crate) fn values(self) -> Values {
        Values {
            current: self.soft,
            maximum: self.hard,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_has_both_values_or_none() {
        assert!(Rlimit::named("RLMT_NOFILE", Some(1), Some(2)).is_ok());
        assert!(Rlimit::named("RLMT_NOFILE", None, None).is_ok());
        assert!(Rlimit::named("RLMT_NOFILE", Some(1), None).is_err());
        assert!(Rlimit::named("RLMT_NOFILE", Some(3), Some(2)).is_err());
        assert!(Rlimit::named("NOFILE", None, None).is_err());
    }
}
