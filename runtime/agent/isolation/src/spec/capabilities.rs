//! Linux capabilities of a container's program.

use super::Error;
use rustix::thread::CapabilitySet;
use serde::{Deserialize, Serialize};

/// Which capabilities a program has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    effective: u64,
    bounding: u64,
    /// Whether the program gets these capabilities only if it runs as root.
    only_root: bool,
}

/// Docker's default capabilities.
const DOCKER: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

impl Capabilities {
    /// Gives the program exactly the `effective` capabilities, even if it runs as root. `bounding`
    /// limits the capabilities that it may gain by executing files with file capabilities; with
    /// `None`, the limit is `effective`. Names are those of `capabilities(7)`, with or without
    /// `CAP_`.
    ///
    /// # Errors
    /// If a name is unknown, or `bounding` does not contain all of `effective`.
    pub fn named<'a>(
        effective: impl IntoIterator<Item = &'a str>,
        bounding: Option<&[&str]>,
    ) -> Result<Capabilities, Error> {
        let effective = mask(effective)?;
        let bounding = match bounding {
            Some(names) => mask(names.iter().copied())?,
            None => effective,
        };
        let beyond = CapabilitySet::from_bits_retain(effective & !bounding);
        if !beyond.is_empty() {
            let names: Vec<_> = beyond.iter_names().map(|(name, _)| name).collect();
            return Err(Error::OutsideBoundingSet(names));
        }
        Ok(Capabilities {
            effective,
            bounding,
            only_root: false,
        })
    }

    /// The capabilities that Docker gives to root in a container unless it is told otherwise. Other
    /// users have none, but can gain these, for example through `sudo`.
    #[must_use]
    pub fn docker() -> Capabilities {
        let bits = mask(DOCKER).unwrap_or_default();
        Capabilities {
            effective: bits,
            bounding: bits,
            only_root: true,
        }
    }

    /// Like [`Capabilities::docker`], for containers whose root is also root on the host. Omits the
    /// capabilities that give access to the host's devices and network, or that can create
    /// dangerous files.
    #[must_use]
    pub fn docker_on_host() -> Capabilities {
        let risky = mask(["MKNOD", "NET_BIND_SERVICE", "NET_RAW", "SETFCAP"]).unwrap_or_default();
        let all = Capabilities::docker();
        Capabilities {
            effective: all.effective & !risky,
            bounding: all.bounding & !risky,
            ..all
        }
    }

    /// These capabilities without `dropped`, and then with `added`, as Docker computes them.
    /// `dropped` may contain `ALL`.
    ///
    /// # Errors
    /// If a name is unknown.
    pub fn changed(self, dropped: &[&str], added: &[&str]) -> Result<Capabilities, Error> {
        let dropped = match dropped.contains(&"ALL") {
            true => u64::MAX,
            false => mask(dropped.iter().copied())?,
        };
        let added = mask(added.iter().copied())?;
        Ok(Capabilities {
            effective: self.effective & !dropped | added,
            bounding: self.bounding & !dropped | added,
            ..self
        })
    }

    /// Whether the capability `name` is in the effective set of a program that runs as root.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        mask([name]).is_ok_and(|bit| self.effective & bit != 0)
    }

    pub(crate) fn only_root(self) -> bool {
        self.only_root
    }

    pub(crate) fn effective(self, is_root: bool) -> CapabilitySet {
        match self.only_root && !is_root {
            true => CapabilitySet::empty(),
            false => CapabilitySet::from_bits_retain(self.effective),
        }
    }

    pub(crate) fn bounding(self) -> CapabilitySet {
        CapabilitySet::from_bits_retain(self.bounding)
    }
}

pub(super) fn mask<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<u64, Error> {
    let mut bits = CapabilitySet::empty();
    for given in names {
        let name = given.trim_prefix("CAP_");
        bits |= CapabilitySet::from_name(name)
            .ok_or_else(|| Error::UnknownCapability(given.to_owned()))?;
    }
    Ok(bits.bits())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_manual() {
        let both = Capabilities::named(["CAP_KILL", "NET_RAW"], None).unwrap();
        assert!(both.has("KILL") && both.has("CAP_NET_RAW") && !both.has("CHOWN"));
        let unknown = Capabilities::named(["FLY"], None).unwrap_err().to_string();
        assert!(unknown.contains("'FLY'"), "{unknown}");
        let beyond = Capabilities::named(["KILL", "CHOWN"], Some(&["CHOWN"]))
            .unwrap_err()
            .to_string();
        assert_eq!(beyond, "the bounding capabilities must include KILL");
    }

    #[test]
    fn dockers_names_are_all_known() {
        assert_eq!(
            Capabilities::docker().effective(true).iter_names().count(),
            14
        );
    }
}
