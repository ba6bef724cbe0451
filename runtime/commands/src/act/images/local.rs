//! The user's Docker, Podman or Buildah.

use crate::failure::{Failure, code};
use std::fs::File;
use std::io;
use std::process::{Command, ExitStatus, Stdio};

const USUAL: [&str; 3] = ["docker", "podman", "buildah"];

/// A program that builds and stores images.
pub struct Tool {
    pub program: String,
    /// False for Podman and Buildah, whose flags differ from Docker's in the same way.
    pub is_docker: bool,
    is_buildah: bool,
}

impl Tool {
    /// `advice` says what to do if none is installed.
    pub fn find(chosen: Option<&str>, advice: &str) -> Result<Tool, Failure> {
        let variable = std::env::var("TEPUI_BUILDER")
            .ok()
            .filter(|one| !one.is_empty());
        let chosen = chosen.or(variable.as_deref());
        for program in chosen.as_ref().map_or(&USUAL[..], std::slice::from_ref) {
            let asked = Command::new(program)
                .arg("--version")
                .stdin(Stdio::null())
                .output();
            if let Ok(answer) = asked {
                // Podman can be installed under the name `docker`.
                return Ok(Tool {
                    program: (*program).into(),
                    is_docker: answer.stdout.starts_with(b"Docker"),
                    is_buildah: answer.stdout.starts_with(b"buildah"),
                });
            }
        }
        let why = match chosen {
            Some(program) => format!("cannot start the builder {program}"),
            None => format!("this needs docker, podman or buildah: {advice}"),
        };
        Err(Failure::new(code::FAILED, why))
    }

    pub fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.program);
        // Standard output is reserved for this command's own result.
        command.arg(verb).stdin(Stdio::null()).stdout(io::stderr());
        command
    }

    pub fn check(&self, status: ExitStatus) -> io::Result<()> {
        match status.success() {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "{} has failed, as shown above",
                self.program
            ))),
        }
    }

    /// Writes an image to a temporary file. The file has no name, so an interrupt leaves nothing.
    pub fn save(&self, image: &str) -> io::Result<File> {
        let file = tempfile::tempfile()?;
        let mut command = self.command(if self.is_buildah { "push" } else { "save" });
        if !self.is_docker {
            command.arg("--quiet");
        }
        let name = tepui_core::access::ImageName::of(image);
        let is_id = image.len() >= 12 && image.bytes().all(|byte| byte.is_ascii_hexdigit());
        // Without a tag, Docker would save all the repository's images.
        if name.tag.is_none() && name.digest.is_none() && !is_id {
            command.args(["--", &format!("{image}:latest")]);
        } else {
            command.args(["--", image]);
        }
        if self.is_buildah {
            command.arg("docker-archive:/dev/stdout");
        }
        self.check(command.stdout(file.try_clone()?).status()?)?;
        Ok(file)
    }
}
