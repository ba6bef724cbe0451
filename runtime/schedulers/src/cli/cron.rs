//! `tepui cron`: one instance of the scheduler of jobs, with Chronos' API and its flags' names.

use super::CRON;
use super::flags::InstanceFlags;
use super::queue::QueueFlags;
use super::unneeded::Unneeded;
use crate::chronos::{Defaults, Settings};
use clap::Args;
use std::process::ExitCode;
use std::time::Duration;
use tepui_http::notify::{Format, Receiver};
use tepui_jobs::{Config, Jobs, Request};
use tepui_process::cli::Failure;
use tepui_workload::Conventions;

/// Flags of `tepui cron`.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct Flags {
    #[command(flatten)]
    instance: InstanceFlags,
    /// The default number of CPUs for a job.
    #[arg(long = "mesos_task_cpu", env = "TEPUI_MESOS_TASK_CPU", value_parser = amount,
          default_value_t = Defaults::default().cpus)]
    task_cpu: f64,
    /// The default memory for a job, in MB.
    #[arg(long = "mesos_task_mem", env = "TEPUI_MESOS_TASK_MEM", value_parser = amount,
          default_value_t = Defaults::default().mem)]
    task_mem: f64,
    /// The default disk space for a job, in MB.
    #[arg(long = "mesos_task_disk", env = "TEPUI_MESOS_TASK_DISK", value_parser = amount,
          default_value_t = Defaults::default().disk)]
    task_disk: f64,
    /// How many seconds after its scheduled time a run may still start, if its job has no epsilon.
    #[arg(long, env = "TEPUI_TASK_EPSILON", default_value_t = 60)]
    task_epsilon: u32,
    /// The delay between attempts of a run, in milliseconds, if its job has no retryDelay.
    #[arg(long, env = "TEPUI_FAILURE_RETRY", default_value_t = 60_000)]
    failure_retry: u32,
    /// Disable a job after this many failed runs in a row. 0 means never.
    #[arg(long, env = "TEPUI_DISABLE_AFTER_FAILURES", default_value_t = 0)]
    disable_after_failures: u64,
    /// How many tasks /scheduler/job/stat/NAME lists.
    #[arg(long, env = "TEPUI_JOB_HISTORY_LIMIT", default_value_t = 5)]
    job_history_limit: usize,
    /// How many results to store for each job. With thousands of jobs, each keeps fewer.
    #[arg(long, env = "TEPUI_JOB_RESULTS_MAX", default_value_t = Config::default().history)]
    job_results_max: usize,
    /// A URL that receives a JSON object when a job fails, is missed, is disabled or is deleted.
    #[arg(long, env = "TEPUI_HTTP_NOTIFICATION_URL", hide_env_values = true)]
    http_notification_url: Option<String>,
    /// USER:PASSWORD for --http_notification_url.
    #[arg(
        long,
        env = "TEPUI_HTTP_NOTIFICATION_CREDENTIALS",
        hide_env_values = true,
        requires = "http_notification_url"
    )]
    http_notification_credentials: Option<String>,
    /// A Slack webhook URL that receives the same notifications as text.
    #[arg(long, env = "TEPUI_SLACK_URL", hide_env_values = true)]
    slack_url: Option<String>,
    /// A Mattermost webhook URL that receives the same notifications as text.
    #[arg(long, env = "TEPUI_MATTERMOST_URL", hide_env_values = true)]
    mattermost_url: Option<String>,
    #[command(flatten)]
    queue: QueueFlags,
    #[command(flatten)]
    unneeded: Unneeded,
}

fn amount(text: &str) -> Result<f64, String> {
    let amount = text.parse().ok().filter(|n| (0.001..=1e9).contains(n));
    amount.ok_or_else(|| format!("'{text}' must be a number from 0.001 to 1000000000"))
}

impl Flags {
    fn receivers(&self) -> Result<Vec<Receiver>, Failure> {
        let with_login = |url: &String| match &self.http_notification_credentials {
            Some(login) => url.replacen("://", &format!("://{}@", tepui_http::encoded(login)), 1),
            None => url.clone(),
        };
        let http = self.http_notification_url.as_ref().map(with_login);
        let urls = [
            ("http_notification_url", Format::Json, &http),
            ("slack_url", Format::Chat, &self.slack_url),
            ("mattermost_url", Format::Chat, &self.mattermost_url),
        ];
        let receivers = urls.into_iter().filter_map(|(flag, kind, url)| {
            let receiver = Receiver::new(kind, url.as_ref()?);
            Some(receiver.map_err(|why| Failure::usage(format!("--{flag}: {why}"))))
        });
        receivers.collect()
    }
}

/// Runs the instance until a signal stops it.
///
/// # Errors
/// When a flag is invalid, the port is taken, or the masters reject the instance.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    flags.unneeded.report();
    let config = Config {
        retry_delay: Duration::from_millis(flags.failure_retry.into()),
        disable_after_failures: flags.disable_after_failures,
        history: flags.job_results_max,
        user: flags.instance.default_user()?,
        queue: flags.queue.config(),
        earlier_conventions: flags.instance.defaults.unwrap_or(Conventions::Mesos),
        ..Config::default()
    };
    let settings = Settings {
        defaults: Defaults {
            cpus: flags.task_cpu,
            mem: flags.task_mem,
            disk: flags.task_disk,
            epsilon: Duration::from_secs(flags.task_epsilon.into()),
        },
        default_user: config.user.clone(),
        history_limit: flags.job_history_limit,
        receivers: flags.receivers()?,
    };
    let router = |instance, _| {
        let secrets = crate::secrets::Requests {
            all: Request::Secrets,
            changed: Request::ChangedSecrets,
        };
        crate::secrets::follow(&instance, secrets);
        let size = settings.defaults.size();
        crate::settings::store(&instance, move |term| Request::StoreSettings { term, size });
        crate::chronos::start(&instance, settings)
    };
    super::run::<Jobs>(
        &flags.instance,
        CRON,
        |info| Config {
            framework: Some(info.clone()),
            is_trial: tepui_http::secure::is_trial(),
            ..config
        },
        crate::chronos::refuse,
        router,
    )
}
