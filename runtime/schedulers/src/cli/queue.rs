//! The flags of `tepui cron` that configure the queue.

use clap::Args;
use std::time::Duration;
use tepui_queue::{Config, Order};

#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
#[allow(clippy::struct_field_names, reason = "the fields name the flags")]
pub(super) struct QueueFlags {
    /// The order of the queue. With fair, the user with the least usage goes first. With arrival,
    /// the oldest submission does. Short work fills gaps with both.
    #[arg(long, env = "TEPUI_QUEUE_ORDER", default_value = "fair",
          value_parser = ["fair", "arrival"])]
    queue_order: String,
    /// The time in which a user's past usage of the queue halves.
    #[arg(long, env = "TEPUI_QUEUE_HALF_LIFE", default_value = "7days", value_parser = period)]
    queue_half_life: Duration,
    /// A submission that has waited for this long goes before the fair order.
    #[arg(long, env = "TEPUI_QUEUE_AGEING", default_value = "24hrs", value_parser = period)]
    queue_ageing: Duration,
    /// The longest time for which the master holds capacity for the queue's first submission.
    #[arg(long, env = "TEPUI_QUEUE_HOLD", default_value = "6hrs", value_parser = period)]
    queue_hold: Duration,
    /// How many unfinished submissions the queue accepts.
    #[arg(long, env = "TEPUI_QUEUE_SUBMISSIONS_MAX", value_parser = count,
          default_value_t = Config::default().submissions_max)]
    queue_submissions_max: usize,
    /// How many unfinished submissions the queue accepts from one user.
    #[arg(long, env = "TEPUI_QUEUE_SUBMISSIONS_PER_USER_MAX", value_parser = count,
          default_value_t = Config::default().submissions_per_user_max)]
    queue_submissions_per_user_max: usize,
    /// How many tasks of the queue may run at once.
    #[arg(long, env = "TEPUI_QUEUE_TASKS_MAX", value_parser = count,
          default_value_t = Config::default().tasks_max)]
    queue_tasks_max: usize,
    /// How many finished submissions are kept.
    #[arg(long, env = "TEPUI_QUEUE_HISTORY", value_parser = count,
          default_value_t = Config::default().history)]
    queue_history: usize,
}

fn period(text: &str) -> Result<Duration, String> {
    const YEAR: Duration = Duration::from_secs(366 * 24 * 3600);
    let period = tepui_mesos::duration::parse(text).map_err(|error| error.to_string())?;
    if !(Duration::from_secs(1)..=YEAR).contains(&period) {
        return Err(String::from("it must be from 1secs to 366days"));
    }
    Ok(period)
}

fn count(text: &str) -> Result<usize, &'static str> {
    match text.parse() {
        Ok(count @ 1..=1_000_000) => Ok(count),
        _ => Err("it must be a whole number from 1 to 1000000"),
    }
}

impl QueueFlags {
    pub(super) fn config(&self) -> Config {
        Config {
            order: match self.queue_order.as_str() {
                "arrival" => Order::Arrival,
                _ => Order::Fair,
            },
            half_life: self.queue_half_life,
            ageing: self.queue_ageing,
            hold: self.queue_hold,
            submissions_max: self.queue_submissions_max,
            submissions_per_user_max: self.queue_submissions_per_user_max,
            tasks_max: self.queue_tasks_max,
            history: self.queue_history,
            ..Config::default()
        }
    }
}

#[test]
fn the_defaults_are_those_of_the_queue() {
    use clap::{Command, FromArgMatches};
    let matches = QueueFlags::augment_args(Command::new("cron")).get_matches_from(["cron"]);
    let flags = QueueFlags::from_arg_matches(&matches).unwrap();
    assert_eq!(flags.config(), Config::default());
}
