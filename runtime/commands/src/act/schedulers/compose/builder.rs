//! Builds and pushes an image with the user's Docker, Podman or Buildah.

use crate::failure::{Failure, code};
use crate::session::Session;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::NamedTempFile;
use tepui_compose::Build;

const USUAL: [&str; 3] = ["docker", "podman", "buildah"];

pub(super) struct Builder {
    program: String,
    /// False for Podman and Buildah, whose flags differ from Docker's in the same way.
    is_docker: bool,
}

impl Builder {
    pub(super) fn find(chosen: Option<&str>) -> Result<Builder, Failure> {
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
                let is_docker = answer.stdout.starts_with(b"Docker");
                return Ok(Builder {
                    program: (*program).into(),
                    is_docker,
                });
            }
        }
        let why = match chosen {
            Some(program) => format!("cannot start the builder {program}"),
            None => {
                "`build` needs docker, podman or buildah: install one, or add --no-build".into()
            }
        };
        Err(Failure::new(code::FAILED, why))
    }

    /// Returns the pushed image, named by its digest.
    pub(super) fn build_and_push(
        &self,
        session: &mut Session<'_, '_>,
        build: &Build,
    ) -> Result<String, Failure> {
        // Each push has its own tag, because registries delete images that have lost theirs.
        let image = format!("{}:tepui-{}", build.repository, session.now().0);
        let failed = |verb: &str, why: String| {
            let text = format!(
                "cannot {verb} {}: {why}. Nothing was deployed.",
                build.repository
            );
            Failure::new(code::FAILED, text)
        };
        let text = format!("Building {} with {}.", build.repository, self.program);
        session.hint(format_args!("{}", session.shown(&text)));
        self.build(build, &image)
            .map_err(|why| failed("build", why.to_string()))?;
        let digest = self
            .push(&image)
            .map_err(|why| failed("push", why.to_string()))?;
        Ok(format!("{}@{digest}", build.repository))
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.program);
        // Standard output is reserved for this command's own result.
        command.arg(verb).stdin(Stdio::null()).stdout(io::stderr());
        command
    }

    fn check(&self, status: std::process::ExitStatus) -> io::Result<()> {
        match status.success() {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "{} has failed, as shown above",
                self.program
            ))),
        }
    }

    fn build(&self, build: &Build, image: &str) -> io::Result<()> {
        let mut command = self.command("build");
        // Attestations have times, so each build would give a new digest and restart the apps.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        if !self.is_docker {
            // The default format has no HEALTHCHECK, and Buildah has no cache by default.
            command.args(["--format=docker", "--layers"]);
        }
        let mut inline = NamedTempFile::new()?;
        if let Some(text) = &build.inline {
            inline.write_all(text.as_bytes())?;
            command.arg("--file").arg(inline.path());
        } else if let Some(path) = &build.dockerfile {
            command.arg("--file").arg(Path::new(path));
        }
        command.args(&build.flags).arg(format!("--tag={image}"));
        self.check(command.arg(&build.context).status()?)
    }

    fn push(&self, image: &str) -> io::Result<String> {
        let mut command = self.command("push");
        let report = if self.is_docker {
            let pushed = command
                .args(["--", image])
                .stdout(Stdio::piped())
                .stderr(Stdio::inherit())
                .output()?;
            io::stderr().write_all(&pushed.stdout)?;
            self.check(pushed.status)?;
            String::from_utf8_lossy(&pushed.stdout).into_owned()
        } else {
            let file = NamedTempFile::new()?;
            self.check(
                command
                    .arg("--digestfile")
                    .arg(file.path())
                    .args(["--", image])
                    .status()?,
            )?;
            std::fs::read_to_string(file.path())?
        };
        let digest = report
            .split_whitespace()
            .rfind(|word| word.starts_with("sha256:"));
        let why = || io::Error::other(format!("{} has reported no digest", self.program));
        digest.map(String::from).ok_or_else(why)
    }
}
