use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why an agent cannot continue. The driver prints this message and exits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Fatal {
    /// The agent was restarted with an incompatible configuration, while tasks from its previous
    /// run may still be running.
    #[error("{0}")]
    Incompatible(Reconfiguration),
    /// The agent's resources do not contain its reservations and volumes any more.
    #[error(
        "the agent's resources no longer contain its reservations or volumes: {why}. Start it \
         with at least the previous --resources. To reduce them, first unreserve the resources \
         and destroy the volumes, which deletes the files in them. Or start a new agent with \
         another --work_dir, and keep this one: it contains the persistent volumes and the \
         sandboxes"
    )]
    Reserved {
        /// Describes the reservations or volumes that the agent's resources no longer contain.
        why: String,
    },
}

/// Describes the changes to the agent's configuration, since its previous start, that its
/// reconfiguration policy does not accept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reconfiguration {
    /// The changes that are not accepted, each with the value before and now.
    pub changes: Vec<String>,
    /// The previous values of the flags. With them, the agent can keep its tasks.
    pub former_flags: String,
    /// Whether `ReconfigurationPolicy::Additive` accepts the changes.
    pub is_additive: bool,
}

impl fmt::Display for Reconfiguration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the agent was changed while its tasks may still run:\n")?;
        for change in &self.changes {
            writeln!(f, "  {change}")?;
        }
        f.write_str("Its tasks can keep running")?;
        if self.is_additive {
            f.write_str(" if you accept the changes: add --reconfiguration_policy=additive\nOr")?;
        }
        writeln!(f, " if you start it as before: {}", self.former_flags)?;
        f.write_str(
            "To kill its tasks instead, start it once with --recover=cleanup, then with the new \
             flags",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use alloc::vec;

    #[test]
    fn the_message_says_what_to_do() {
        let message = |is_additive| {
            let text = |text| String::from(text);
            let changed = Reconfiguration {
                changes: vec![text("cpus: 4 before, 5 now")],
                former_flags: text("--resources='cpus:4'"),
                is_additive,
            };
            Fatal::Incompatible(changed).to_string()
        };
        let expected = "the agent was changed while its tasks may still run:\n  cpus: 4 before, 5 \
                        now\nIts tasks can keep running if you start it as before: \
                        --resources='cpus:4'\nTo kill its tasks instead, start it once with \
                        --recover=cleanup, then with the new flags";
        assert_eq!(message(false), expected);
        assert!(message(true).contains("--reconfiguration_policy=additive\nOr if you start"));
    }
}
