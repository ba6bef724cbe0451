//! The release of a file: its flags, and the wait for its images, its deployment and its jobs.

use super::Waiting;
use super::wait::{self, Watch};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::releases::path;
use crate::show::schedulers::Scheduler;
use clap::Args;
use tepui_api::change::Done;
use tepui_api::error::ErrorCode;
use tepui_api::schedulers::releases::{Release, ReleaseName, ReleaseOptions, Releases};

/// Flags of `tepui run` about the release that a file makes.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Release")]
#[group(multiple = true, requires = "file", conflicts_with_all = ["job", "words"])]
pub struct ReleaseFlags {
    /// A note for `tepui releases`, such as the commit.
    #[arg(long, value_name = "TEXT")]
    message: Option<String>,
    /// Give each image the digest that it has in this project's last good release, or in the one
    /// with this number. Nothing is built.
    #[arg(long = "images_from", value_name = "PROJECT[:NUMBER]")]
    pub images_from: Option<String>,
}

impl ReleaseFlags {
    pub fn options(&self) -> ReleaseOptions {
        ReleaseOptions {
            images_from: self.images_from.clone().unwrap_or_default(),
            ..with_message(self.message.as_deref())
        }
    }
}

pub fn with_message(message: Option<&str>) -> ReleaseOptions {
    ReleaseOptions {
        message: message.unwrap_or_default().into(),
        author: tepui_http::cluster::user_name().unwrap_or_default(),
        ..ReleaseOptions::default()
    }
}

/// Names the release that a change has made, unless it only repeats the current one.
pub fn announce(session: &mut Session<'_, '_>, name: &ReleaseName) {
    if name.is_new {
        let (number, project) = (name.number, session.shown(&name.project));
        session.hint(format_args!("This is release {number} of {project}."));
    }
}

/// What a release waits for, and the details.
type Progress<'a> = (&'static str, Option<&'a str>);

/// Follows one release.
struct Follower<'a> {
    of: &'a Scheduler,
    name: &'a ReleaseName,
    watch: Watch,
}

impl Follower<'_> {
    /// `None` if its project was destroyed, as by the rollback of its first release.
    fn read(&self, session: &mut Session<'_, '_>) -> Result<Option<Release>, Failure> {
        let path = path(self.of, &self.name.project, Some(self.name.number));
        match self.watch.read::<Releases>(session, &path) {
            Ok(listed) => Ok(listed.items.into_iter().next()),
            Err(failure) if failure.cause == Some(ErrorCode::NotFound) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Reads the release until `progress` has nothing more to say about it.
    fn until(
        &mut self,
        session: &mut Session<'_, '_>,
        progress: fn(&Release) -> Option<Progress<'_>>,
    ) -> Result<Release, Failure> {
        loop {
            let Some(release) = self.read(session)? else {
                let text = format!("{} was destroyed meanwhile", self.name.project);
                return Err(Failure::new(code::FAILED, session.shown(&text)));
            };
            let Some((text, why)) = progress(&release) else {
                return Ok(release);
            };
            self.watch.show(session, text.into(), why);
            self.watch.pause(session)?;
        }
    }

    fn failure(&self, session: &Session<'_, '_>, release: &Release) -> Failure {
        let (code, how) = match release.state.as_str() {
            "rolled back" => (code::REVERTED, "was rolled back"),
            "failed" => (code::FAILED, "has failed"),
            _ => (code::FAILED, "has not finished"),
        };
        let (number, project) = (release.number, &release.project);
        let why = release.why.as_deref().unwrap_or_default();
        let see = self.of.command("releases", project);
        let text = format!("release {number} of {project} {how}. {why} See `{see}`");
        Failure::new(code, session.shown(&text))
    }

    fn await_jobs(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        session.around.world.follow_changes(true);
        let release = self.until(session, |release| {
            let why = "The job scheduler has not taken the release's jobs yet.";
            (release.jobs_state.as_deref() == Some("pending")).then_some(("", Some(why)))
        });
        session.around.world.follow_changes(false);
        match release?.jobs_state.filter(|state| state != "adopted") {
            Some(why) => {
                let text = format!("the apps are deployed, but no job was changed: {why}");
                Err(Failure::new(code::FAILED, session.shown(&text)))
            }
            None => Ok(()),
        }
    }
}

fn fetching(release: &Release) -> Option<Progress<'_>> {
    let text = match release.restores {
        Some(_) => "Checking that the hosts have its images.",
        None => "Fetching the new images. Nothing stops until hosts have them.",
    };
    (release.state == "fetching").then_some((text, release.why.as_deref()))
}

/// Like [`wait::deployment`], for a change that has made or repeated the release `name`.
pub fn wait(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    done: &Done,
    name: &ReleaseName,
    waiting: Waiting,
) -> Result<Option<String>, Failure> {
    // A paused deployment is not awaited.
    if done.deployment.is_none() {
        return Ok(None);
    }
    let watch = Watch::of(session, waiting);
    let mut follower = Follower { of, name, watch };
    let mut done = done.clone();
    if name.is_fetching {
        session.around.world.follow_changes(true);
        let release = follower.until(session, fetching)?;
        if release.version.is_none() {
            return Err(follower.failure(session, &release));
        }
        done.version = release.version;
    }
    loop {
        let result = wait::watched(session, of, &done, &mut follower.watch);
        let has_stopped_waiting =
            |one: &Failure| ![code::FAILED, code::REVERTED].contains(&one.code);
        if matches!(result, Ok(Some(_))) || result.as_ref().is_err_and(has_stopped_waiting) {
            return result;
        }
        let Some(release) = follower.read(session)? else {
            return result;
        };
        for note in &release.notes {
            session.hint(format_args!("{}", session.shown(note)));
        }
        // An earlier run has made the release, or a forced change continues its deployment.
        if release.state == "deploying" && done.deployment.as_ref() != Some(&release.deployment) {
            if !name.is_new {
                session.hint(format_args!(
                    "Waiting for its deployment, which is still in progress."
                ));
                done.apps = release.apps;
            }
            done.deployment = Some(release.deployment);
            done.version = None;
            continue;
        }
        if let Err(mut failure) = result {
            if release.state == "rolled back" {
                let (number, project) = (release.number, session.shown(&release.project));
                failure.message += &format!("\nRelease {number} of {project} was rolled back.");
            }
            return Err(failure);
        }
        return match release.state.as_str() {
            "succeeded" if release.jobs_state.is_some() => {
                follower.await_jobs(session).map(|()| None)
            }
            "succeeded" => Ok(None),
            // The caller reports the apps that have not recovered.
            "failed" if !name.is_new => Ok(None),
            _ => Err(follower.failure(session, &release)),
        };
    }
}
