//! Apps and jobs on pages about the whole cluster. These pages must work without the schedulers.

use super::{Api, App, Calls, Connection, Job, Rows, Stop, Wanted, apps, counted, instant, jobs};
use crate::answer::{Context, Refusal};
use crate::faults::{Fault, Severity};
use crate::html::link;
use crate::query::start;
use crate::rights::{Object, Verb};
use crate::time::{MINUTE, Moment};

/// The value of `status` for apps that may need an operator.
pub const TROUBLED_APPS: &str = "waiting,delayed,deploying";

/// The value of `status` for jobs that may need an operator.
pub const TROUBLED_JOBS: &str = "failure,missed";

/// How many of these are read.
pub const TROUBLED_MAX: usize = 50;

/// At most this many apps, and as many jobs, are named one by one.
const LISTED: usize = 5;

/// A deployment that has taken longer is named.
const DEPLOYING_MAX: u64 = 2 * MINUTE;

/// Lists of the default schedulers. A list is absent if the caller cannot have it.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub apps: Option<Rows<App>>,
    pub jobs: Option<Rows<Job>>,
    /// Why a scheduler that is connected has given no list.
    pub problems: Vec<String>,
}

impl Survey {
    /// The apps and jobs that may need an operator. Fails with the calls that it needs.
    pub fn troubled(context: &Context<'_>) -> Result<Survey, Calls> {
        let wanted = |status| Wanted {
            status,
            limit: TROUBLED_MAX,
            ..Wanted::default()
        };
        Survey::read(context, &wanted(TROUBLED_APPS), &wanted(TROUBLED_JOBS))
    }

    /// The first apps and jobs whose names have this part.
    pub fn named(context: &Context<'_>, name: &str) -> Result<Survey, Calls> {
        let wanted = Wanted {
            name,
            limit: 2 * LISTED,
            ..Wanted::default()
        };
        Survey::read(context, &wanted, &wanted)
    }

    fn read(
        context: &Context<'_>,
        of_apps: &Wanted<'_>,
        of_jobs: &Wanted<'_>,
    ) -> Result<Survey, Calls> {
        // A scheduler that is away is a fault of the cluster already.
        let open = |api, verb| {
            let to = Connection::open(context, api, "");
            to.filter(|to| to.is_connected() && context.may(verb, &Object::All))
        };
        let mut survey = Survey::default();
        let mut has_asked = false;
        if let Some(mut to) = open(Api::Marathon, Verb::ViewApps) {
            has_asked = to.has_address();
            survey.apps = survey.keep(Api::Marathon, apps(&mut to, of_apps))?;
        }
        if let Some(mut to) = open(Api::Chronos, Verb::ViewJobs) {
            if has_asked {
                to.skip_reply();
            }
            survey.jobs = survey.keep(Api::Chronos, jobs(&mut to, of_jobs))?;
        }
        Ok(survey)
    }

    fn keep<T>(&mut self, api: Api, read: Result<T, Stop>) -> Result<Option<T>, Calls> {
        let why = match read {
            Ok(rows) => return Ok(Some(rows)),
            Err(Stop::Needs(calls)) => {
                return Err(Calls {
                    is_optional: true,
                    ..calls
                });
            }
            Err(Stop::Refused(Refusal::Unauthenticated)) => "requires a password",
            Err(Stop::Refused(_)) => "has not answered",
        };
        let things = api.things();
        let text = format!("The {things} are left out: their scheduler {why}.");
        self.problems.push(text);
        Ok(None)
    }

    pub fn faults(&self, now: Moment) -> Vec<Fault> {
        let apps = self.apps.iter().flat_map(|rows| rows.faults(now));
        let jobs = self.jobs.iter().flat_map(Rows::<Job>::faults);
        apps.chain(jobs).collect()
    }
}

impl Rows<App> {
    /// What needs an operator, in a list of [`TROUBLED_APPS`]. The master cannot see this, so it is
    /// no condition of `tepui check`.
    #[must_use]
    pub fn faults(&self, now: Moment) -> Vec<Fault> {
        let found = self.items.iter().filter_map(|app| {
            let (id, status) = (start(&app.id, 100), start(&app.progress.status, 20));
            let since = instant(&app.version).filter(|_| status == "deploying");
            if since.is_some_and(|since| now.since(since) < DEPLOYING_MAX) {
                return None;
            }
            let why = app.progress.why.clone().unwrap_or_else(|| app.summary());
            let text = format!("App {id} is {status}: {}", start(&why, 170));
            Some(warning(&text, since, &["apps", &app.id]))
        });
        self.listed(found.collect(), "apps", "with missing instances")
    }
}

impl Rows<Job> {
    /// What needs an operator, in a list of [`TROUBLED_JOBS`].
    #[must_use]
    pub fn faults(&self) -> Vec<Fault> {
        let enabled = self.items.iter().filter(|job| !job.disabled);
        let found = enabled.filter_map(|job| {
            let (name, last) = (start(&job.name, 100), job.last_run.as_ref()?);
            let what = match last.status.as_str() {
                "missed" => "has missed its last run",
                "skipped" => "has failed, and then skipped a run",
                _ => "has failed",
            };
            let text = format!("Job {name} {what}: {}", start(&last.note(), 160));
            let text = text.trim_end_matches([':', ' ']);
            Some(warning(text, Some(last.due), &["jobs", &job.name]))
        });
        self.listed(found.collect(), "jobs", "whose last run has not succeeded")
    }
}

impl<T> Rows<T> {
    /// The first few faults, and one for all others.
    fn listed(&self, mut faults: Vec<Fault>, list: &str, which: &str) -> Vec<Fault> {
        let unread = self.total.saturating_sub(self.items.len());
        let more = faults.len().saturating_sub(LISTED).saturating_add(unread);
        faults.truncate(LISTED);
        if more > 0 {
            let thing = format!("more {}", list.trim_end_matches('s'));
            let text = format!("{} {which}", counted(more as u64, &thing));
            faults.push(warning(&text, None, &[list]));
        }
        faults
    }
}

/// `command` is also the path of the page.
fn warning(text: &str, since: Option<Moment>, command: &[&str]) -> Fault {
    let parts = command.iter().map(|part| part.trim_start_matches('/'));
    Fault {
        id: String::new(),
        severity: Severity::Warning,
        count: 1,
        since,
        text: text.replace(['\n', '\r'], " "),
        page: link::to(&parts.collect::<Vec<_>>()).0,
        command: command.iter().map(ToString::to_string).collect(),
    }
}
