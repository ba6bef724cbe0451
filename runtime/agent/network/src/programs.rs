//! Runs the programs that configure the kernel.

use crate::Problem;
use serde_json::Value;
use std::env;
use std::process::Command;
use std::time::Duration;
use tepui_isolation::network::{Children, Output, run_program, search_path};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Errors are sent to the scheduler, so their length is limited.
const REASON_CHARS_MAX: usize = 200;

#[derive(Clone, Copy, Debug)]
pub struct Program {
    pub name: &'static str,
    package: &'static str,
}

pub const IP: Program = Program::new("ip", "iproute2");
pub const BRIDGE: Program = Program::new("bridge", "iproute2");
pub const WG: Program = Program::new("wg", "wireguard-tools");
pub const NFT: Program = Program::new("nft", "nftables");
pub const CONNTRACK: Program = Program::new("conntrack", "conntrack");
pub const UNSHARE: Program = Program::new("unshare", "util-linux");

impl Program {
    pub const fn new(name: &'static str, package: &'static str) -> Program {
        Program { name, package }
    }

    /// Checks that the program is installed.
    pub fn require(self) -> Result<(), Problem> {
        let path = search_path();
        if env::split_paths(&path).any(|directory| directory.join(self.name).is_file()) {
            return Ok(());
        }
        Err(Problem::MissingProgram {
            program: self.name,
            package: self.package,
        })
    }

    /// Runs the program, and returns its output whatever its exit code. `arguments` are separated
    /// by spaces.
    pub fn output(
        self,
        children: &dyn Children,
        arguments: &str,
        input: &str,
    ) -> Result<Output, Problem> {
        self.require()?;
        let mut command = Command::new(self.name);
        command.args(arguments.split_whitespace());
        command.env("PATH", search_path());
        run_program(children, command, input, TIMEOUT)
            .map_err(|error| self.failure(arguments, &error.to_string()))
    }

    /// Runs the program, and returns its stdout. An exit code other than 0 is an error.
    pub fn run(
        self,
        children: &dyn Children,
        arguments: &str,
        input: &str,
    ) -> Result<String, Problem> {
        let output = self.output(children, arguments, input)?;
        if output.status == 0 {
            Ok(output.stdout)
        } else if output.stderr.trim().is_empty() {
            Err(self.failure(arguments, &format!("exit code {}", output.status)))
        } else {
            Err(self.failure(arguments, &output.stderr))
        }
    }

    /// Runs a program that prints JSON.
    pub fn json(self, children: &dyn Children, arguments: &str) -> Result<Value, Problem> {
        let text = self.run(children, arguments, "")?;
        serde_json::from_str(&text).map_err(|error| self.failure(arguments, &error.to_string()))
    }

    fn failure(self, arguments: &str, errors: &str) -> Problem {
        Problem::Program {
            command: format!("{} {arguments}", self.name),
            reason: first_line(errors),
        }
    }
}

/// The start of a program's error output.
pub fn first_line(errors: &str) -> String {
    let line = errors.trim().lines().next().unwrap_or_default();
    line.chars().take(REASON_CHARS_MAX).collect()
}

/// The items of a JSON array. Other values have none.
pub fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        _ => &[],
    }
}
