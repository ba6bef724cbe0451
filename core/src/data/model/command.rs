use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A command to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandInfo {
    /// Whether `value` is a command line for `/bin/sh -c`. Otherwise it is a program, which
    /// receives exactly `arguments`. As in Mesos, the first of them is `argv[0]`.
    pub shell: bool,
    /// The command line for the shell, or the program's path.
    pub value: String,
    /// The program's arguments, including `argv[0]`. Unused if `shell` is true.
    pub arguments: Vec<String>,
    /// Variables added to the environment, in order.
    pub environment: Vec<(String, String)>,
    /// The user that runs the command; `None` for the framework's user.
    pub user: Option<String>,
}

impl CommandInfo {
    /// The environment variable that selects the account for a command without a `user`, if the
    /// framework's user is root and the agent refuses root. It is a variable because Mesos'
    /// messages have no such field.
    pub const USER_INSTEAD_OF_ROOT: &str = "TEPUI_USER_INSTEAD_OF_ROOT";

    /// The value of [`Self::USER_INSTEAD_OF_ROOT`], unless the command names a user.
    #[must_use]
    pub fn user_instead_of_root(&self) -> Option<&str> {
        if self.user.is_some() {
            return None;
        }
        let mut variables = self.environment.iter();
        let found = variables.rfind(|(name, _)| name == Self::USER_INSTEAD_OF_ROOT);
        found.map(|(_, value)| value.as_str())
    }

    /// Creates a command that runs `line` in a shell.
    #[must_use]
    pub fn shell(line: &str) -> CommandInfo {
        CommandInfo {
            shell: true,
            value: String::from(line),
            ..CommandInfo::default()
        }
    }
}
