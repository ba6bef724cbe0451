//! `tepui service` and `tepui cron`, which run one instance of the service scheduler and of the job
//! scheduler, respectively.

mod api;
pub mod cron;
mod flags;
mod queue;
pub mod service;
mod unneeded;

pub use flags::Kind;

use crate::instance::{Instance, Refuse};
use crate::node::{HostedRecordable, InstanceLoop};
use axum::Router;
use flags::InstanceFlags;
use std::num::NonZero;
use std::process::ExitCode;
use std::time::Duration;
use tepui_core::model::FrameworkInfo;
use tepui_core::scheduler::replicated::{Config, Input, ReplicatedNode};
use tepui_process::access::Audit;
use tepui_process::cli::process::{self, Signals};
use tepui_process::cli::{Failure, logging};
use tepui_process::driver::{Clock, Ended};
use tepui_process::node::fresh_rng;
use tokio::net::TcpListener;

/// The scheduler of services.
pub const SERVICE: Kind = Kind {
    command: "service",
    api: "marathon",
    port: 8080,
    page: "/ui/apps",
    leader: "/v2/leader",
};

/// The description of the job scheduler, `tepui cron`: its command, API, default port and paths.
pub const CRON: Kind = Kind {
    command: "cron",
    api: "chronos",
    port: 4400,
    page: "/ui/jobs",
    leader: "/leader",
};

/// The maximum number of threads that serve clients.
const THREADS_MAX: usize = 8;

/// How long to wait, after a termination signal, for the masters to store the pending writes.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait at shutdown for the last responses to reach clients.
const ANSWERS_PAUSE: Duration = Duration::from_millis(50);

/// Runs an instance until a signal stops it. `router` builds its API, and may start tokio tasks.
fn run<L: HostedRecordable>(
    flags: &InstanceFlags,
    kind: Kind,
    config: impl FnOnce(&FrameworkInfo) -> L::Config,
    refuse: Refuse,
    router: impl FnOnce(Instance<L>, Audit) -> Router,
) -> Result<ExitCode, Failure> {
    logging::start(&flags.logging, kind.command)?;
    let failed = |error: std::io::Error| Failure::run(format!("cannot serve the API: {error}"));
    if let Some(directory) = &flags.work_dir {
        std::fs::create_dir_all(directory).map_err(|error| {
            Failure::run(format!(
                "cannot create --work_dir={}: {error}",
                directory.display()
            ))
        })?;
    }
    let security = flags.security.start(&flags.applicant(kind))?;
    let listener = api::listen(flags, kind)?;
    let address = flags.advertised(listener.local_addr().map_err(failed)?.port());
    let info = flags.framework(kind, &address)?;
    let config = config(&info);
    let node = Config::new(&flags.stored_name(kind), &address);
    node.validate()
        .map_err(|error| Failure::usage(format!("--framework_name or --hostname: {error}")))?;
    let recording = flags.recording(kind, &address);
    let rng = fresh_rng(kind.command).map_err(|error| Failure::run(error.to_string()))?;
    process::block_on_apart(threads(kind), |serving| async move {
        let signals = Signals::listen(&flags.parent)?;
        let scheme = tepui_http::secure::scheme();
        tracing::info!("serves the API of {} at {scheme}://{address}", kind.api);
        let (instance, owner) = Instance::new(address);
        {
            let _entered = serving.enter();
            let recorded = recording.as_ref().map(|one| one.directory.clone());
            let gate = security.gate();
            let api = router(instance.clone(), gate.audit_log());
            let served = api::served(flags, kind, &instance, api, gate, recorded, refuse);
            let listener = TcpListener::from_std(listener).map_err(failed)?;
            serving.spawn(api::accept(listener, served));
        }
        let clock = Clock::start();
        let masters = flags.master.addresses().to_vec();
        let machine = ReplicatedNode::<L>::new(node, config, info, &rng, masters, clock.now());
        let node = InstanceLoop::new(machine, clock, flags.master.clone(), owner, recording);
        tepui_process::cli::notify::ready();
        until_stopped(node, signals).await
    })
}

/// How many threads serve clients. One core is left for the scheduler's loop, because each request
/// wakes a second thread if there is one.
fn threads(kind: Kind) -> usize {
    // Health checks run on these threads too, and one slow request must not make them time out.
    let least = if kind.command == SERVICE.command {
        2
    } else {
        1
    };
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    (cores - 1).clamp(least, THREADS_MAX)
}

async fn until_stopped<L: HostedRecordable>(
    node: InstanceLoop<L>,
    mut signals: Signals,
) -> Result<ExitCode, Failure> {
    let handle = node.handle();
    tepui_spawn::spawn(async move {
        signals.next().await;
        handle.input(Input::Stop).await;
        // A second signal skips the wait.
        let _ = tokio::time::timeout(STOP_TIMEOUT, signals.next()).await;
        handle.stop().await;
    });
    let ended = node.run().await;
    tokio::time::sleep(ANSWERS_PAUSE).await;
    match ended {
        Ended::Done | Ended::Stopped => Ok(ExitCode::SUCCESS),
        Ended::Failed(why) => Err(Failure::run(why)),
    }
}
