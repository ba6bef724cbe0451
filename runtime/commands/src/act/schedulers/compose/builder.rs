//! Builds and pushes images with the user's Docker, Podman or Buildah.

use crate::act::images::{Tool, push_saved};
use crate::failure::{Failure, code};
use crate::session::Session;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::process::Stdio;
use tempfile::NamedTempFile;
use tepui_compose::Build;
use tepui_core::access::ImageName;

pub(super) struct Builder {
    tool: Tool,
    /// All builds of the project, including those whose sources are unchanged.
    builds: Vec<Build>,
    /// The indices of those that this command has built.
    built: BTreeSet<usize>,
}

fn failed(verb: &str, build: &Build, why: &io::Error) -> Failure {
    let text = format!(
        "cannot {verb} {}: {why}. Nothing was deployed.",
        build.repository
    );
    Failure::new(code::FAILED, text)
}

impl Builder {
    pub(super) fn find(chosen: Option<&str>, builds: &[Build]) -> Result<Builder, Failure> {
        Ok(Builder {
            tool: Tool::find(chosen, "install one, or add --no-build")?,
            builds: builds.to_vec(),
            built: BTreeSet::new(),
        })
    }

    /// Returns the pushed image, named by its digest.
    pub(super) fn build_and_push(
        &mut self,
        session: &mut Session<'_, '_>,
        build: &Build,
    ) -> Result<String, Failure> {
        // Each push has its own tag, because registries delete images that have lost theirs, and
        // because a build in another checkout may move the usual tags meanwhile.
        let image = format!("{}:tepui-{}", build.repository, session.now().0);
        self.build_with_bases(session, build, Some(&image))?;
        let digest = match ImageName::of(&image).cluster_path() {
            Some(path) => {
                let saved = self.tool.save(&image);
                self.untag(&image);
                let saved = saved.map_err(|why| failed("save", build, &why))?;
                let pushed = push_saved(session, saved, &path[1..]);
                pushed.map_err(|why| crate::act::steps::advised(&why, "Nothing was deployed."))?
            }
            None => {
                let pushed = self.push(&image);
                self.untag(&image);
                pushed.map_err(|why| failed("push", build, &why))?
            }
        };
        Ok(format!("{}@{digest}", build.repository))
    }

    /// An unchanged base is built too, because this machine may lack its tag, or have another
    /// version under it. It is not pushed, so its service keeps running.
    fn build_with_bases(
        &mut self,
        session: &mut Session<'_, '_>,
        build: &Build,
        image: Option<&str>,
    ) -> Result<(), Failure> {
        for &index in &build.bases {
            if !self.built.contains(&index) {
                self.build_with_bases(session, &self.builds[index].clone(), None)?;
            }
        }
        let text = format!("Building {} with {}.", build.repository, self.tool.program);
        session.hint(format_args!("{}", session.shown(&text)));
        self.build(build, image)
            .map_err(|why| failed("build", build, &why))?;
        self.built
            .extend(self.builds.iter().position(|other| other == build));
        Ok(())
    }

    fn build(&self, build: &Build, image: Option<&str>) -> io::Result<()> {
        let mut command = self.tool.command("build");
        // Attestations have times, so each build would give a new digest and restart the apps.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        if !self.tool.is_docker {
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
        let tags = build.tags.iter().map(String::as_str).chain(image);
        command.args(&build.flags);
        command.args(tags.map(|tag| format!("--tag={tag}")));
        self.tool.check(command.arg(&build.context).status()?)
    }

    /// The image keeps the build's own tags, so it stays in the builder's cache.
    fn untag(&self, image: &str) {
        let mut command = self.tool.command("rmi");
        // A tag that stays does no harm to the deployment.
        let _ = command.args(["--", image]).stdout(Stdio::null()).status();
    }

    fn push(&self, image: &str) -> io::Result<String> {
        let mut command = self.tool.command("push");
        let report = if self.tool.is_docker {
            let pushed = command
                .args(["--", image])
                .stdout(Stdio::piped())
                .stderr(Stdio::inherit())
                .output()?;
            io::stderr().write_all(&pushed.stdout)?;
            self.tool.check(pushed.status)?;
            String::from_utf8_lossy(&pushed.stdout).into_owned()
        } else {
            let file = NamedTempFile::new()?;
            self.tool.check(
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
        let why = || io::Error::other(format!("{} has reported no digest", self.tool.program));
        digest.map(String::from).ok_or_else(why)
    }
}
