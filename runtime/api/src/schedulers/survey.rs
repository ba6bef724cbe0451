//! Fetches apps and jobs for cluster-wide pages, which must still work when the schedulers are
//! down.

use super::named_volumes::{self, NamedVolume};
use super::routing::{self, RoutingAlert};
use super::volumes::{
    BACKUP_PROBLEM, DATA_CONFLICT, DATA_UNAVAILABLE, DataWarning, VOLUME_FULL, VOLUME_MISSING,
    VolumeAlert,
};
use super::{Api, App, Calls, Connection, Job, Rollout, Rows, Stop, Wanted};
use super::{Extras, apps, counted, instant, jobs};
use crate::answer::{Context, Refusal};
use crate::problems::notes::{APP_HINT, RESTORE_TESTED, VOLUME_REPLACED};
use crate::problems::{
    self, APP_DEPLOYMENT_FAILED, APP_FAILS, APP_SHORT, Fault, JOB_FAILED, Severity,
};
use crate::query::start;
use crate::rights::{Object, Verb};
use crate::text::shortened;
use crate::time::{MINUTE, Moment};
use crate::view::{OperationRow, Overview};

/// The value of `status` for apps that may need an operator.
pub const TROUBLED_APPS: &str = "waiting,delayed,deploying,degraded,setback";

/// The value of the `status` filter that selects the jobs that may need an operator's attention.
pub const TROUBLED_JOBS: &str = "failure,missed";

/// The maximum number of apps, or of jobs, that are fetched with the status filters above because
/// they may need an operator.
pub const TROUBLED_MAX: usize = 50;

/// The maximum number of apps, and of jobs, that are reported individually.
const LISTED: usize = 5;

/// The maximum length of a scheduler's reason in a fault's text, in bytes.
const REASON_BYTES_MAX: usize = 220;

/// The maximum length in bytes of a fault message that concerns an app's data.
const DATA_TEXT_BYTES_MAX: usize = 1_000;

/// How long an app may stay unsettled, for example in a deployment, before it is reported as a
/// fault. In milliseconds.
const DEPLOYING_MAX: u64 = 2 * MINUTE;

/// The apps and jobs of the default schedulers. A list is `None` if it is unavailable or the caller
/// may not see it.
#[derive(Debug, Default)]
pub struct Survey {
    pub apps: Option<Rows<App>>,
    pub volume_alerts: Vec<VolumeAlert>,
    pub data_warnings: Vec<DataWarning>,
    pub data_notes: Vec<DataWarning>,
    pub routing_alerts: Vec<RoutingAlert>,
    pub operations: Vec<OperationRow>,
    /// Only filled in by [`Survey::named`].
    pub named_volumes: Vec<NamedVolume>,
    pub jobs: Option<Rows<Job>>,
    /// For each connected scheduler that returned no list, the reason.
    pub problems: Vec<String>,
    /// The APIs whose schedulers are disconnected.
    pub absent: Vec<Api>,
}

impl Survey {
    /// Fetches the apps and jobs that may need an operator. Returns `Err` with the scheduler calls
    /// that must be made first.
    pub fn troubled(context: &Context<'_>) -> Result<Survey, Calls> {
        let wanted = |status| Wanted {
            status,
            limit: TROUBLED_MAX,
            ..Wanted::default()
        };
        Survey::read(context, &wanted(TROUBLED_APPS), &wanted(TROUBLED_JOBS))
    }

    /// Fetches the first few apps and jobs whose names contain `name`.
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
        // Skip a scheduler that is disconnected, because it is already reported as a problem, or
        // whose data the caller may not view.
        let open = |api, verb| {
            let to = Connection::open(context, api, "");
            to.filter(|to| to.is_connected() && context.may(verb, &Object::All))
        };
        let mut survey = Survey::default();
        for api in [Api::Marathon, Api::Chronos] {
            let to = Connection::open(context, api, "");
            let is_absent = || super::absent_schedulers(context.cluster).any(|one| one.api == api);
            if to.map_or_else(is_absent, |to| !to.is_connected()) {
                survey.absent.push(api);
            }
        }
        let mut has_asked_for_apps = false;
        if let Some(mut to) = open(Api::Marathon, Verb::ViewApps) {
            has_asked_for_apps = to.has_address();
            let is_search = !of_apps.has_status(TROUBLED_APPS);
            let extras = Extras {
                volumes: is_search,
                operations: !is_search,
                ..Extras::default()
            };
            if let Some(mut found) = survey.keep(Api::Marathon, apps(&mut to, of_apps, extras))? {
                found.add_named_volumes(of_apps.name);
                let list = found.list;
                survey.apps = Some(list.rows);
                survey.volume_alerts = list.volume_alerts;
                survey.data_warnings = list.data_warnings;
                survey.data_notes = list.data_notes;
                survey.routing_alerts = list.routing_alerts;
                survey.operations = found.operations;
                survey.named_volumes = list.named_volumes;
                survey.named_volumes.truncate(of_apps.limit);
            }
        }
        if let Some(mut to) = open(Api::Chronos, Verb::ViewJobs) {
            if has_asked_for_apps {
                to.skip_reply();
            }
            survey.jobs = survey.keep(Api::Chronos, jobs(&mut to, of_jobs))?;
        }
        Ok(survey)
    }

    fn keep<T>(&mut self, api: Api, read: Result<T, Stop>) -> Result<Option<T>, Calls> {
        let why = match read {
            Ok(rows) => return Ok(Some(rows)),
            Err(Stop::Calls(calls)) => {
                return Err(Calls {
                    is_optional: true,
                    ..calls
                });
            }
            Err(Stop::Refused(Refusal::Unauthenticated)) => "requires a password",
            Err(Stop::Refused(Refusal::OutdatedScheduler(..))) => "must be upgraded",
            Err(_) => "has not responded",
        };
        let things = api.things();
        let text = format!("The {things} are left out: their scheduler {why}.");
        self.problems.push(text);
        Ok(None)
    }

    /// Adds the problems of apps and jobs to the overview.
    pub fn report(&self, view: &mut Overview, now: Moment) {
        if let Some(rows) = &self.apps {
            rows.report_data(&self.data_warnings, &self.data_notes, view);
            rows.report_volumes(&self.volume_alerts, view);
            rows.report(view, now);
            view.faults
                .extend(routing::faults(&self.routing_alerts, &rows.scheduler.name));
        }
        if let Some(rows) = &self.jobs {
            rows.report(view);
        }
        view.notes
            .extend(problems::operations::notes(&self.operations, now));
        problems::merge(&mut view.faults);
    }
}

impl Rows<App> {
    /// Adds the faults and hints of these apps to the overview `view`. The rows must be the
    /// scheduler's response to [`TROUBLED_APPS`].
    pub fn report(&self, view: &mut Overview, now: Moment) {
        let warning = |id, text: &str, app: &str| {
            Fault::warning(id, text, &["apps"]).about(Api::Marathon, &self.scheduler.name, app)
        };
        if let Some(failing) = &self.failing {
            // Drop stale faults: the master keeps counting an app's recent failures after the app
            // was rolled back, fixed or removed.
            let is_over = |fault: &Fault| {
                let app = fault.command.get(1).map_or("", String::as_str);
                fault.page == warning(APP_FAILS, "", app).page
                    && !failing.iter().any(|id| id == app)
            };
            view.faults
                .retain(|fault| fault.id != APP_FAILS || !is_over(fault));
        }
        let found = self.items.iter().filter_map(|app| {
            let id = start(&app.id, 100);
            let status = start(&app.progress.status, 20);
            let since = if status == "deploying" {
                instant(&app.version)
            } else {
                None
            };
            // Skip a running or suspended app, which is in this list only because its deployment
            // failed. Also skip an app that has been deploying for less than `DEPLOYING_MAX`.
            let is_settled = ["running", "suspended", "completed"].contains(&status);
            if is_settled || since.is_some_and(|since| now.since(since) < DEPLOYING_MAX) {
                return None;
            }
            let why = app.progress.why.clone().unwrap_or_else(|| app.summary());
            let text = format!(
                "App {id} is {status}: {}",
                shortened(&why, REASON_BYTES_MAX)
            );
            Some(Fault {
                since,
                severity: app.severity(),
                ..warning(APP_SHORT, &text, &app.id)
            })
        });
        let which = "with missing instances";
        view.faults.extend(listed(
            found.collect(),
            self.unread(),
            APP_SHORT,
            "apps",
            which,
        ));
        let failed_deployments = self.items.iter().filter_map(|app| {
            let failed_deployment = app.progress.failed_deployment.as_ref()?;
            let text = format!(
                "The last deployment of {} {}",
                app.id,
                failed_deployment.text()
            );
            failed_deployment.needs_attention().then(|| Fault {
                since: Some(failed_deployment.at),
                ..warning(APP_DEPLOYMENT_FAILED, &text, &app.id)
            })
        });
        let which = "whose last deployment failed";
        view.faults.extend(listed(
            failed_deployments.collect(),
            0,
            APP_DEPLOYMENT_FAILED,
            "apps",
            which,
        ));
        // Add a note to the overview for each app whose canaries await promotion. After
        // `DEPLOYING_MAX`, the app is reported as a problem instead, like any app with a long
        // deployment.
        let held = self
            .items
            .iter()
            .filter(|app| {
                let is_new = instant(&app.version).is_some_and(|at| now.since(at) < DEPLOYING_MAX);
                is_new && app.progress.rollout.iter().any(Rollout::needs_promotion)
            })
            .map(|app| {
                let text = format!("The canaries of {} await promotion", start(&app.id, 100));
                warning(APP_HINT, &text, &app.id)
            });
        let hints = self.hints.iter();
        let hints = held.chain(hints.map(|hint| warning(APP_HINT, &hint.text, &hint.app)));
        view.notes
            .extend(listed(hints.collect(), 0, APP_HINT, "apps", "with a hint"));
    }

    /// Points a fault to the volumes of the app `name`, or to the named volume.
    fn about_data(&self, fault: Fault, name: &str, is_named: bool) -> Fault {
        let mut fault = fault.about(Api::Marathon, &self.scheduler.name, name);
        if is_named {
            fault.page = named_volumes::page(&self.scheduler, name);
            fault.command[0] = String::from("volumes");
        } else {
            // Use a distinct URL, or `problems::merge` would treat this as a duplicate of the app's
            // failures.
            fault.page += problems::VOLUMES_ANCHOR;
        }
        fault
    }

    /// Adds the data warnings and notes that the scheduler returned with this list to the overview.
    pub fn report_data(
        &self,
        warnings: &[DataWarning],
        notes: &[DataWarning],
        view: &mut Overview,
    ) {
        for (id, severity, which) in [
            (DATA_UNAVAILABLE, Severity::Critical, "waiting for data"),
            (
                DATA_CONFLICT,
                Severity::Warning,
                "with a volume that needs a decision",
            ),
            (BACKUP_PROBLEM, Severity::Warning, "with a backup problem"),
            (VOLUME_REPLACED, Severity::Warning, "with a replaced volume"),
            (
                RESTORE_TESTED,
                Severity::Warning,
                "with a passed restore test",
            ),
        ] {
            let own = match id {
                VOLUME_REPLACED => Vec::from_iter(notes.iter().filter(|one| !one.backups)),
                RESTORE_TESTED => Vec::from_iter(notes.iter().filter(|one| one.backups)),
                _ => Vec::from_iter(warnings.iter().filter(|one| one.condition() == id)),
            };
            let found = own.into_iter().map(|warning| {
                let fault = Fault::warning(id, "", &["apps"]);
                let mut fault = self.about_data(fault, &warning.app, warning.named);
                let kind = if warning.named { "Volume" } else { "App" };
                let mut text = format!("{kind} {}: {}", start(&warning.app, 100), warning.text);
                if warning.app == "/" {
                    // The warning is about the backups of the cluster's own state.
                    fault = Fault::warning(id, "", &["apps"]);
                    fault.command = vec![String::from("backups")];
                    text.clone_from(&warning.text);
                }
                // Use a higher limit than for other problems, so that the commands at the end are
                // not cut off.
                fault.text = shortened(&text.replace(['\n', '\r'], " "), DATA_TEXT_BYTES_MAX);
                fault.text.truncate(fault.text.trim_end_matches('.').len());
                fault.since = Some(warning.since);
                fault
            });
            // An ordinary restore must not fail `tepui check`.
            let list = match id {
                VOLUME_REPLACED | RESTORE_TESTED => &mut view.notes,
                _ => &mut view.faults,
            };
            for fault in listed(found.collect(), 0, id, "apps", which) {
                list.push(Fault { severity, ..fault });
            }
        }
    }

    /// Adds a fault to the overview for each volume alert that the scheduler returned with this
    /// list.
    pub fn report_volumes(&self, alerts: &[VolumeAlert], view: &mut Overview) {
        for (id, severity, which) in [
            (VOLUME_MISSING, Severity::Critical, "with a missing volume"),
            (VOLUME_FULL, Severity::Warning, "with a nearly full volume"),
        ] {
            let alerts = alerts
                .iter()
                .filter(|alert| alert.missing == (id == VOLUME_MISSING));
            let found = alerts.map(|alert| {
                let fault = Fault::warning(id, alert.text.trim_end_matches('.'), &["apps"]);
                self.about_data(fault, &alert.app, alert.named)
            });
            for fault in listed(found.collect(), 0, id, "apps", which) {
                view.faults.push(Fault { severity, ..fault });
            }
        }
        // Sort the most severe faults first.
        view.faults.sort_by_key(|fault| fault.severity);
    }
}

impl Rows<Job> {
    /// Adds the faults in a list of [`TROUBLED_JOBS`] to an overview.
    pub fn report(&self, view: &mut Overview) {
        let enabled = self.items.iter().filter(|job| !job.disabled);
        let found = enabled.filter_map(|job| {
            let name = start(&job.name, 100);
            let last = job.last_run.as_ref()?;
            let what = match last.status.as_str() {
                "missed" => "has missed its last run",
                "skipped" => "has failed, and then skipped a run",
                _ => "has failed",
            };
            let text = format!(
                "Job {name} {what}: {}",
                shortened(&last.note(), REASON_BYTES_MAX)
            );
            let fault = Fault::warning(JOB_FAILED, text.trim_end_matches([':', ' ']), &["jobs"]);
            Some(Fault {
                since: Some(last.due),
                ..fault.about(Api::Chronos, &self.scheduler.name, &job.name)
            })
        });
        let which = "whose last run has not succeeded";
        view.faults.extend(listed(
            found.collect(),
            self.unread(),
            JOB_FAILED,
            "jobs",
            which,
        ));
        view.faults.extend(self.held.faults(&self.scheduler));
    }
}

impl<T> Rows<T> {
    fn unread(&self) -> usize {
        self.total.saturating_sub(self.items.len())
    }
}

/// Returns the first `LISTED` problems in order of severity, followed by one entry that counts the
/// omitted ones.
pub(super) fn listed(
    mut faults: Vec<Fault>,
    unread: usize,
    id: &str,
    list: &str,
    which: &str,
) -> Vec<Fault> {
    let count = faults.len().saturating_sub(LISTED).saturating_add(unread);
    faults.sort_by_key(|fault| fault.severity);
    faults.truncate(LISTED);
    if count > 0 {
        let thing = format!("more {}", list.trim_end_matches('s'));
        let text = format!("{} {which}", counted(count, &thing));
        faults.push(Fault {
            count,
            ..Fault::warning(id, &text, &[list])
        });
    }
    faults
}
