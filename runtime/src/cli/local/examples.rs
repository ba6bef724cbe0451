//! The app and the job of `tepui local --examples`.

use super::Flags;
use super::ports::Api;
use serde_json::{Value, json};
use tepui_process::cli::{Failure, report};
use tepui_process::http::client;
use tepui_schedulers::cli::CRON;

const APP: &str = "/examples/hello";
const JOB: &str = "example-report";

/// The HTTP status that the scheduler returns if the example app already exists, for example after
/// a restart with `--work_dir`.
const CONFLICT: u16 = 409;

fn app() -> Value {
    json!({
        "id": APP,
        "cmd": "touch ready; while echo \"$GREETING, it is $(date +%T)\"; do sleep 5; done",
        "env": { "GREETING": "Hello from Tepui" },
        "instances": 2,
        "cpus": 0.1,
        "mem": 32,
        "portDefinitions": [],
        "healthChecks": [{
            "protocol": "COMMAND",
            "command": { "value": "test -e ready" },
            "delaySeconds": 1,
            "intervalSeconds": 5,
            "timeoutSeconds": 3,
        }],
    })
}

fn job() -> Value {
    json!({
        "name": JOB,
        "description": "Runs now, and then every minute",
        "command": "echo \"Report of $(date)\"",
        "schedule": "R//PT1M",
        "cpus": 0.1,
        "mem": 32,
        "disk": 1,
    })
}

/// Posts each example to its scheduler.
pub(super) async fn start(host: &str, apis: &[Api]) -> Result<(), Failure> {
    for api in apis {
        let (name, path, definition) = if api.kind == CRON {
            (JOB, "/scheduler/iso8601", job())
        } else {
            (APP, "/v2/apps", app())
        };
        let failed = |why: String| Failure::run(format!("cannot start the example {name}: {why}"));
        let address = format!("{host}:{}", api.port);
        let response = client::post(&address, path, definition.to_string().as_bytes())
            .await
            .map_err(|error| failed(error.to_string()))?;
        if !response.status.is_success() && response.status.as_u16() != CONFLICT {
            let body = String::from_utf8_lossy(&response.body);
            return Err(failed(format!("{} {body}", response.status)));
        }
    }
    Ok(())
}

/// Prints where the web UI is, and commands to try.
pub(super) fn print_next_steps(flags: &Flags, host: &str, port: u16) {
    // Commands find a cluster at the default address without a flag.
    let master = if host == "127.0.0.1" && port == super::DEFAULT_PORT {
        String::new()
    } else {
        format!(" --master={host}:{port}")
    };
    let program = std::env::args()
        .next()
        .unwrap_or_else(|| String::from("tepui"));
    let files = if flags.work_dir.is_some() {
        "keeps its files"
    } else {
        "deletes its files, unless a volume contains data"
    };
    report(format_args!(
        "the app {APP} and the job {JOB} are starting.\n\n  \
         Web UI:  http://{host}:{port}\n\n\
         In another terminal, try:\n\n  \
         {program} status{master}\n  \
         {program} logs {APP}{master}\n  \
         {program} scale {APP} 3{master}\n\n\
         Ctrl-C stops the cluster and {files}."
    ));
}
