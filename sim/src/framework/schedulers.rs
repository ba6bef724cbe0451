//! Lets scenarios start schedulers of other crates by name.

use super::{CustomChecks, Framework, HostPlanner, Simulated, Start};
use crate::replicated::{ReplicatedLogic, Users};
use crate::scenario::{self, Apps, BadSetting, Jobs, Scenario, Settings, nearest};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use tepui_core::scheduler::RecoverError;

type Build = Arc<dyn Fn(Start<'_>) -> Result<Box<dyn Framework>, RecoverError> + Send + Sync>;
type Configure<T> = Arc<dyn Fn(&Settings) -> Result<T, BadSetting> + Send + Sync>;

/// A function that reads the definitions of a workload and of its steps. File paths in the scenario
/// are relative to the `Path` argument.
pub type Reader<T> = fn(&Scenario, &T, &Path) -> Result<ReplicatedLogic, BadSetting>;

/// A function that builds a run's initial state from the cluster snapshot that a scenario names in
/// `cluster.copy`.
pub type CopyReader = fn(&Scenario) -> Result<crate::run::InitialState, String>;

/// The logic of another crate's scheduler, with the settings of a scenario.
#[derive(Clone)]
pub struct OwnLogic {
    name: String,
    build: Build,
    /// The invariant checks that the logic defines for its tasks.
    pub promises: CustomChecks,
}

impl OwnLogic {
    /// A logic for a program that builds its cluster itself, without a scenario. `new` returns a
    /// logic in its initial state; it is called at each start of the scheduler's process.
    #[must_use]
    pub fn new<L: Simulated>(name: &str, new: impl Fn() -> L + Send + Sync + 'static) -> OwnLogic {
        OwnLogic {
            name: name.to_owned(),
            build: Arc::new(move |start| start.with(new())),
            promises: CustomChecks {
                running: L::check_running,
                started: L::check_started,
            },
        }
    }

    pub(super) fn start(&self, start: Start<'_>) -> Result<Box<dyn Framework>, RecoverError> {
        (self.build)(start)
    }
}

impl fmt::Debug for OwnLogic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnLogic").field(&self.name).finish()
    }
}

/// The schedulers of other crates that scenarios may start, besides those of this project.
///
/// ```
/// # use tepui_core::frameworks::execute::{Config, Execute};
/// use tepui_sim::author::Schedulers;
///
/// let schedulers =
///     Schedulers::new().with("mine", |config: &Config| Execute::new(config.clone()).unwrap());
/// ```
///
/// A scenario then has `workload: [ { scheduler: { logic: mine, settings: { instances: 3 } } } ]`.
#[derive(Clone, Default)]
pub struct Schedulers {
    known: BTreeMap<String, Configure<OwnLogic>>,
    replicated: BTreeMap<String, Configure<ReplicatedLogic>>,
    pub(crate) readers: Option<(Reader<Apps>, Reader<Jobs>)>,
    pub(crate) copy_reader: Option<CopyReader>,
    pub(crate) host_planner: Option<HostPlanner>,
    command: Option<&'static str>,
    elsewhere: Option<Elsewhere>,
}

/// Replicated logics that only another program contains.
#[derive(Clone)]
struct Elsewhere {
    names: &'static [&'static str],
    /// The shell command that runs scenarios with them.
    command: &'static str,
}

impl Schedulers {
    /// Creates a list that contains no schedulers yet.
    #[must_use]
    pub fn new() -> Schedulers {
        Schedulers::default()
    }

    /// Adds a scheduler. `new` returns a logic in its initial state; it is called at each start of
    /// the scheduler's process, and the persisted state is restored after that. `C` has the
    /// settings that scenarios may change, with their defaults.
    #[must_use]
    pub fn with<C, L, N>(mut self, name: &str, new: N) -> Schedulers
    where
        C: Default + Serialize + DeserializeOwned + Send + Sync + 'static,
        L: Simulated,
        N: Fn(&C) -> L + Send + Sync + 'static,
    {
        let own_name = name.to_owned();
        let new = Arc::new(new);
        let configure = move |settings: &Settings| {
            let config = scenario::apply(&C::default(), settings)?;
            let new = Arc::clone(&new);
            Ok(OwnLogic::new(&own_name, move || new(&config)))
        };
        self.known.insert(name.to_owned(), Arc::new(configure));
        self
    }

    /// Adds a [replicated scheduler](crate::replicated) with its users `U`.
    #[must_use]
    pub fn with_replicated<U: Users>(mut self, name: &str) -> Schedulers {
        let configure = |settings: &Settings| {
            let settings = scenario::apply(&U::Settings::default(), settings)?;
            Ok(ReplicatedLogic::new::<U>(settings))
        };
        self.replicated.insert(name.to_owned(), Arc::new(configure));
        self
    }

    /// Adds a replicated scheduler whose settings a scenario cannot change.
    #[doc(hidden)]
    #[must_use]
    pub fn with_configured<U: Users>(mut self, name: &str, settings: U::Settings) -> Schedulers {
        let logic = ReplicatedLogic::new::<U>(settings);
        let configure = move |_: &Settings| Ok(logic.clone());
        self.replicated.insert(name.to_owned(), Arc::new(configure));
        self
    }

    /// Names replicated logics that this program leaves out. A scenario with such a logic loads,
    /// but running it is refused with a message that names `command`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_elsewhere(
        mut self,
        names: &'static [&'static str],
        command: &'static str,
    ) -> Schedulers {
        self.elsewhere = Some(Elsewhere { names, command });
        self
    }

    /// The names of the replicated logics that this program contains, sorted.
    #[doc(hidden)]
    #[must_use]
    pub fn replicated_names(&self) -> Vec<&str> {
        self.replicated.keys().map(String::as_str).collect()
    }

    /// The command of the program that has the replicated logic `name`, if this one leaves it out.
    pub(crate) fn other_program(&self, name: &str) -> Option<&'static str> {
        let elsewhere = self.elsewhere.as_ref()?;
        let is_left_out = elsewhere.names.contains(&name) && !self.replicated.contains_key(name);
        is_left_out.then_some(elsewhere.command)
    }

    /// Enables the workloads `apps` and `jobs`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_definitions(mut self, apps: Reader<Apps>, jobs: Reader<Jobs>) -> Schedulers {
        self.readers = Some((apps, jobs));
        self
    }

    /// Sets the reader that loads the cluster snapshot which a scenario names in `cluster.copy`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_copies(mut self, reader: CopyReader) -> Schedulers {
        self.copy_reader = Some(reader);
        self
    }

    /// Makes drains, rebalances and removals use the plans of the commands.
    #[doc(hidden)]
    #[must_use]
    pub const fn with_host_planner(mut self, planner: HostPlanner) -> Schedulers {
        self.host_planner = Some(planner);
        self
    }

    /// Sets the shell command that runs scenarios with these schedulers. Failure reports use it to
    /// show how to reproduce a run.
    #[must_use]
    pub const fn run_by(mut self, command: &'static str) -> Schedulers {
        self.command = Some(command);
        self
    }

    /// The shell command that runs scenarios with these schedulers.
    pub(crate) fn command(&self) -> &'static str {
        // Custom schedulers can only be run by the program that registers them.
        let is_empty = self.known.is_empty() && self.replicated.is_empty();
        let usual = if is_empty {
            "tepui sim run"
        } else {
            "cargo run -- run"
        };
        self.command.unwrap_or(usual)
    }

    /// The logic of the scheduler with this name, with these settings.
    pub(crate) fn configure(
        &self,
        name: &str,
        settings: &Settings,
    ) -> Result<OwnLogic, BadSetting> {
        configure(&self.known, name, settings)
    }

    /// Looks up the replicated scheduler with this name, and configures it with `settings`.
    pub(crate) fn configure_replicated(
        &self,
        name: &str,
        settings: &Settings,
    ) -> Result<ReplicatedLogic, BadSetting> {
        configure(&self.replicated, name, settings)
    }
}

fn configure<T>(
    known: &BTreeMap<String, Configure<T>>,
    name: &str,
    settings: &Settings,
) -> Result<T, BadSetting> {
    let Some(configure) = known.get(name) else {
        let known: Vec<&str> = known.keys().map(String::as_str).collect();
        let message = explain_unknown(name, &known);
        return Err(BadSetting { line: 0, message });
    };
    configure(settings)
}

fn explain_unknown(name: &str, known: &[&str]) -> String {
    if let Some(near) = nearest(name, known.iter().copied()) {
        return format!("no scheduler is called '{name}': did you mean '{near}'?");
    }
    if known.is_empty() {
        return format!(
            "no scheduler is called '{name}': this program has none of its own. Run the scenario \
             with the program that adds yours (sim/SCHEDULERS.md)"
        );
    }
    let known = known.join(", ");
    format!("no scheduler is called '{name}': there are {known}")
}

impl fmt::Debug for Schedulers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.known.keys().chain(self.replicated.keys());
        f.debug_set().entries(names).finish()
    }
}
