//! The stand-in for the program of an app. It responds on its ports while it is healthy, and
//! records each change of its readiness.

use crate::stand_in::{DIRECTORY, STARTS};
use serde_json::json;
use std::env::var;
use std::error::Error;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use tepui_core::frameworks::Script;
use tepui_sim::scenario::Behaviour;
use tepui_sim::units::SpanRange;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The shell command of the tasks' health check. It passes if the file `healthy` exists in the
/// task's sandbox.
pub(crate) const CHECK: &str = "test -e \"$MESOS_SANDBOX/healthy\"";

/// The prefix of a line that records readiness in the file of task starts. It is followed by the
/// process ID, and by the app's ID if the process is ready.
pub(crate) const SERVES: &str = "serves ";

/// The behaviour of a stand-in. The four ranges, in ms, are the times until it becomes healthy,
/// until it hangs and until it exits, and how long it takes to stop. They are followed by its exit
/// status, and by the number of exits per billion that use status 1 instead.
type Described = ([Option<(u64, u64)>; 4], u8, u64);

/// Encodes a stand-in's behaviour as the argument for [`run`]; the result contains only numbers.
/// `script` is the app's command, if the simulator recognises it as a script.
pub(crate) fn describe(how: &Behaviour, script: Option<Script>) -> String {
    let exactly = |time| SpanRange(time, time);
    // No `..`, so that a new key fails to compile until it is handled here.
    #[rustfmt::skip]
    let Behaviour {
        healthy_after, never_healthy, hangs_after, runs_for, fails, stops_after,
        // A scenario with this key is refused.
        needs: _,
    } = *how;
    // An explicit `runs_for` overrides the script.
    let script = if runs_for.is_some() { None } else { script };
    let healthy = healthy_after.unwrap_or(exactly(Duration::from_secs(1)));
    let ranges = [
        if never_healthy { None } else { Some(healthy) },
        hangs_after,
        runs_for.or(script.and_then(|script| script.runs_for).map(exactly)),
        Some(stops_after),
    ];
    let millis = |SpanRange(low, high)| (low.as_millis() as u64, high.as_millis() as u64);
    let code = script.map_or(0, |it| it.exit_code);
    json!([ranges.map(|it| it.map(millis)), code, fails.per_billion()]).to_string()
}

/// Runs the stand-in for a task's program, with the behaviour that the JSON in `described`
/// specifies. Returns its exit status.
pub(crate) async fn run(described: &str) -> Result<u8, Box<dyn Error>> {
    let (ranges, code, fails): Described = serde_json::from_str(described)?;
    let mut rng = tepui_process::node::fresh_rng("stand-in")?;
    let [healthy, hangs, exits, stops] = ranges.map(|range| {
        let range = range.map(|(low, high)| [low, high].map(Duration::from_millis));
        range.map_or(Duration::MAX, |[low, high]| rng.between(low, high))
    });
    let mut terminate = signal(SignalKind::terminate())?;
    let life = async {
        // The timeout is not an error: it stops the HTTP server, which is how this test program
        // simulates a hang.
        timeout(hangs, serve(healthy)).await.unwrap_or(Ok(()))?;
        record("")?;
        std::future::pending::<Result<u8, Box<dyn Error>>>().await
    };
    let (code, stops) = tokio::select! {
        failed = life => return failed,
        () = sleep(exits) => (code.max(rng.chance(fails, 1_000_000_000).into()), Duration::ZERO),
        _ = terminate.recv() => (128 + 15, stops),
    };
    record("")?;
    sleep(stops).await;
    Ok(code)
}

/// Records that this process is ready as an instance of `app`, or not ready if `app` is empty.
fn record(app: &str) -> Result<(), Box<dyn Error>> {
    let healthy = Path::new(&var("MESOS_SANDBOX")?).join("healthy");
    match app {
        // Ignore a failure to remove the file: it does not exist if this process has never been
        // ready.
        "" => drop(fs::remove_file(healthy)),
        _ => fs::write(healthy, "")?,
    }
    let starts = Path::new(&var(DIRECTORY)?).join(STARTS);
    let line = format!("{SERVES}{} {app}\n", std::process::id());
    let mut file = File::options().append(true).open(starts)?;
    Ok(file.write_all(line.as_bytes())?)
}

/// Returns 200 for every request, from the time `after` until the future is dropped.
async fn serve(after: Duration) -> Result<(), Box<dyn Error>> {
    sleep(after).await;
    let mut ports = JoinSet::new();
    for port in var("PORTS").unwrap_or_default().split_terminator(',') {
        // Binding to all addresses is safe, because this process runs in its agent's network
        // namespace.
        let listener = TcpListener::bind(format!("0.0.0.0:{port}")).await?;
        ports.spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                // Limit the read and ignore its result: a TCP check sends nothing, and a partition
                // may cut off a request at any point.
                let _ = timeout(Duration::from_millis(200), stream.read(&mut [0; 4_096])).await;
                let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
                let _ = stream.write_all(answer).await;
            }
        });
    }
    record(&var("MARATHON_APP_ID")?)?;
    std::future::pending().await
}
