//! How to run an image: its configuration, and the command of a task in it.

use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// The image's own settings for its program. Settings that the image lacks are empty or `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The program and its first arguments.
    pub entrypoint: Vec<String>,
    /// The arguments for `entrypoint`, or the program and its arguments.
    pub cmd: Vec<String>,
    /// The environment variables, each as `NAME=value`. No name appears twice.
    pub env: Vec<String>,
    /// The working directory in which the image's program starts.
    pub working_dir: Option<String>,
    /// The user that runs the image's program, as `name`, `uid`, `name:group` or `uid:gid`. Names
    /// refer to the image's `/etc/passwd` and `/etc/group`.
    pub user: Option<String>,
    /// The name or number of the signal that stops the program. See [`Config::stop_signal`].
    pub stop_signal: Option<String>,
    /// The paths of the image's `VOLUME` instructions.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// The image's `HEALTHCHECK`.
    #[serde(default)]
    pub health_check: Option<HealthCheck>,
    /// Whether the two fields above were read. Releases before 0.4.0 did not store them.
    #[serde(default)]
    pub is_complete: bool,
}

/// The health check of an image. A time of zero means that the image does not set it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// The program and its arguments. There is at least one word.
    pub arguments: Vec<String>,
    /// The time between two checks, in milliseconds.
    pub interval_ms: u64,
    /// How long a check may take, in milliseconds.
    pub timeout_ms: u64,
    /// For how many milliseconds after the start failures do not count.
    pub start_period_ms: u64,
}

impl Config {
    /// The number of the image's stop signal. `None` if it is missing or unknown.
    pub fn stop_signal(&self) -> Option<i32> {
        signal_number(self.stop_signal.as_deref()?)
    }
}

/// The number of a signal, which is given by its name or number. `None` if it is unknown.
pub fn signal_number(text: &str) -> Option<i32> {
    /// The first real-time signal that the C library does not use itself.
    const REAL_TIME_MIN: i32 = 34;
    const SIGNAL_MAX: i32 = 64;
    let text = text.trim().to_ascii_uppercase();
    let name = text.trim_prefix("SIG");
    let number = if let Some(offset) = name.strip_prefix("RTMIN") {
        let offset = if offset.is_empty() { "0" } else { offset };
        offset
            .parse::<u8>()
            .ok()
            .map(|offset| REAL_TIME_MIN + i32::from(offset))
    } else if let Ok(number) = name.parse() {
        Some(number)
    } else {
        let signal = nix::sys::signal::Signal::from_str(&format!("SIG{name}"));
        signal.ok().map(|signal| signal as i32)
    };
    number.filter(|number| matches!(*number, 1..=31 | REAL_TIME_MIN..=SIGNAL_MAX))
}

/// A program to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// A path, or a name to be looked up in the container's `PATH`.
    pub program: String,
    /// All arguments, starting with `argv[0]`.
    pub arguments: Vec<String>,
}

/// The program that a task runs in an image, by Mesos' rules for `CommandInfo`.
///
/// If `shell` is set, `/bin/sh` runs `value`, and `arguments` are ignored. Otherwise `value` is the
/// program and `arguments` are its arguments, starting with `argv[0]`. If there is no `value`, the
/// image's entrypoint runs, and `arguments` replace the image's `cmd`.
///
/// # Errors
/// If there is nothing to run. The messages match Mesos.
pub fn command(
    config: &Config,
    shell: bool,
    value: Option<&str>,
    arguments: &[String],
) -> Result<Command, &'static str> {
    match (shell, value) {
        (true, None) => Err("Shell specified but no command value provided"),
        (true, Some(value)) => Ok(Command {
            program: "/bin/sh".to_owned(),
            arguments: ["sh", "-c", value].map(ToOwned::to_owned).to_vec(),
        }),
        (false, Some(value)) => Ok(Command {
            program: value.to_owned(),
            arguments: match arguments {
                // If no arguments are given, pass the program's name as argv[0], because many
                // programs fail without one.
                [] => vec![value.to_owned()],
                _ => arguments.to_vec(),
            },
        }),
        (false, None) => {
            let (program, first, default) = match (&config.entrypoint[..], &config.cmd[..]) {
                ([program, first @ ..], cmd) => (program, first, cmd),
                ([], [program, rest @ ..]) => (program, &[][..], rest),
                ([], []) => return Err("No executable is found"),
            };
            let last = if arguments.is_empty() {
                default
            } else {
                arguments
            };
            let own_name = std::slice::from_ref(program);
            Ok(Command {
                program: program.clone(),
                arguments: [own_name, first, last].concat(),
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Config, command};

    fn texts(text: &str) -> Vec<String> {
        text.split_whitespace().map(ToOwned::to_owned).collect()
    }

    /// Returns the program and its arguments as one string.
    fn run(entrypoint: &str, cmd: &str, shell: bool, value: &str, arguments: &str) -> String {
        let config = Config {
            entrypoint: texts(entrypoint),
            cmd: texts(cmd),
            ..Config::default()
        };
        let value = (!value.is_empty()).then_some(value);
        match command(&config, shell, value, &texts(arguments)) {
            Ok(command) => format!("{}: {}", command.program, command.arguments.join(" ")),
            Err(error) => error.to_owned(),
        }
    }

    #[test]
    fn every_row_of_the_table() {
        let no_program = "No executable is found";
        let no_value = "Shell specified but no command value provided";
        let cases = [
            (["e f", "c d"], true, ["v w", "a"], "/bin/sh: sh -c v w"),
            (["e f", "c d"], true, ["", "a"], no_value),
            (["e f", "c d"], false, ["v", ""], "v: v"),
            (["e f", "c d"], false, ["v", "a b"], "v: a b"),
            (["e f", "c d"], false, ["", ""], "e: e f c d"),
            (["e f", "c d"], false, ["", "a b"], "e: e f a b"),
            (["e f", ""], false, ["", ""], "e: e f"),
            (["", "c d"], false, ["", ""], "c: c d"),
            (["", "c d"], false, ["", "a b"], "c: c a b"),
            (["", ""], false, ["", ""], no_program),
            (["", ""], false, ["", "a"], no_program),
        ];
        for ([entrypoint, cmd], shell, [value, arguments], expected) in cases {
            assert_eq!(run(entrypoint, cmd, shell, value, arguments), expected);
        }
    }

    #[test]
    fn stop_signals() {
        let cases = [
            ("SIGTERM", Some(15)),
            ("quit", Some(3)),
            ("9", Some(9)),
            ("32", None),
            ("33", None),
            ("SIGRTMIN+3", Some(37)),
            ("SIGRTMIN", Some(34)),
            ("SIGRTMIN+99", None),
            ("0", None),
            ("-9", None),
            ("SIGNOTHING", None),
        ];
        for (text, number) in cases {
            let config = Config {
                stop_signal: Some(text.to_owned()),
                ..Config::default()
            };
            assert_eq!(config.stop_signal(), number, "{text}");
        }
    }
}
