//! Finds or builds the arguments of the scripts that generate reports.

use crate::catalog::{Argument, COMPOSE, Script};
use crate::commands::{Error, at, external_input, target_directory};
use crate::setup::Setup;
use serde_json::Value;
use std::env;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The path of a program. As in a shell, a name without a slash is searched in `PATH`.
pub(super) fn find(name: &str) -> Option<PathBuf> {
    if name.contains('/') {
        return Some(PathBuf::from(name)).filter(|path| path.is_file());
    }
    let directories = env::var_os("PATH")?;
    let mut paths = env::split_paths(&directories).map(|directory| directory.join(name));
    paths.find(|path| path.is_file())
}

fn program(variable: &str, name: &str) -> Option<PathBuf> {
    find(&env::var(variable).unwrap_or_else(|_| name.to_owned()))
}

impl Script {
    /// The first program among the arguments that is missing.
    pub(super) fn missing(self) -> Option<String> {
        self.arguments.iter().find_map(|argument| match argument {
            Argument::Program { variable, name } if program(variable, name).is_none() => {
                Some(format!("{name}, or its path in {variable}"))
            }
            _ => None,
        })
    }

    pub(super) fn command(self, setup: &Setup) -> Result<Command, Error> {
        let mut command = Command::new(self.path);
        if let Some(profile) = &setup.flags.profile {
            command.env("TEPUI_PROFILE", profile);
        }
        for argument in self.arguments {
            let path = match argument {
                Argument::Tepui => setup.tepui()?.to_owned(),
                Argument::Program { variable, name } => {
                    program(variable, name).ok_or_else(|| Error(format!("{name} is missing")))?
                }
                Argument::Input(name) => external_input(name),
                Argument::ComposeImages => compose_images()?,
                Argument::HostTests => host_tests()?,
            };
            command.arg(std::path::absolute(path)?);
        }
        Ok(command)
    }
}

fn compose_images() -> Result<PathBuf, Error> {
    let directory = target_directory().join("images");
    // An interrupted build leaves some of the images, so the directory alone proves nothing.
    let marker = directory.join("complete");
    if !marker.exists() {
        let script = external_input(COMPOSE).join("apps/build-images");
        let status = Command::new(&script).arg(&directory).status();
        if !at(script.display(), status)?.success() {
            return Err(Error(format!("{} has failed", script.display())));
        }
        at(marker.display(), fs::write(&marker, ""))?;
    }
    Ok(directory.join("oci"))
}

fn host_tests() -> Result<PathBuf, Error> {
    let build = "test -p tepui-host-network --test hosts --no-run";
    let mut command = Command::new("cargo");
    command.args(build.split(' ')).stderr(Stdio::inherit());
    command.arg("--message-format=json-render-diagnostics");
    let output = at("cargo test", command.output())?;
    executable(&String::from_utf8_lossy(&output.stdout), "hosts")
        .ok_or_else(|| Error(format!("`cargo {build}` has built no program")))
}

/// The program that cargo's JSON messages name for a target.
fn executable(messages: &str, target: &str) -> Option<PathBuf> {
    let mut messages = messages.lines().flat_map(serde_json::from_str::<Value>);
    let built = messages.rfind(|one| one["target"]["name"] == target)?;
    built["executable"].as_str().map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_test_program_is_read_from_the_messages_of_cargo() {
        let messages = r#"{"target":{"name":"hosts"},"executable":"/a/hosts-1"}
{"target":{"name":"other"},"executable":"/a/other"}
{"reason":"build-finished"}"#;
        assert_eq!(executable(messages, "hosts"), Some("/a/hosts-1".into()));
        assert_eq!(executable(messages, "missing"), None);
    }
}
