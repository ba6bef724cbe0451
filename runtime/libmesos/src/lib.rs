//! `libmesos.so`: the native half of Mesos' Java binding, implemented on Tepui's HTTP APIs.
//!
//! A started [`driver`] has two threads. One runs a session of the [`scheduler`] or the
//! [`executor`], and never touches Java. The other invokes the callbacks. The native methods in
//! [`java`] only put calls into the driver's queue, so a callback may use them.

mod driver;
mod executor;
mod http;
mod java;
mod scheduler;

use std::io::Write;

/// Writes one line to the standard error, as libmesos did with its log.
fn say(text: &str) {
    let line = format!(
        "libmesos (Tepui): {}\n",
        text.replace(char::is_control, " ")
    );
    // Ignore errors: the program that loaded this library may have closed its standard error.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// The value of an environment variable, unless it is empty.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The value of an environment variable that has a duration, such as `5secs`.
fn duration(name: &str) -> Result<Option<std::time::Duration>, String> {
    let parsed = variable(name).map(|text| tepui_mesos_notation::duration::parse(&text));
    parsed.transpose().map_err(|why| format!("{name}: {why}"))
}

/// The current time in seconds since the Unix epoch, for use as the timestamp of a status update.
fn timestamp() -> Option<f64> {
    let elapsed = std::time::SystemTime::UNIX_EPOCH.elapsed();
    elapsed.ok().map(|time| time.as_secs_f64())
}
