//! A plan: a scenario that is ready to run. All configurations are built and checked once, for all
//! seeds.

mod workload;

use super::initial::Initial;
use super::replicated;
use super::targets::has_attribute;
use crate::disk::DiskConfig;
use crate::framework::{FrameworkSpec, HostPlanner, Schedulers};
use crate::machine::AgentSpec;
use crate::net::NetworkConfig;
use crate::scenario::{
    self, AgentGroup, Agents, Bad, BadSetting, Kind, Scenario, Settings, Target, Variant, Workload,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tepui_core::ids::MasterId;
use tepui_core::model::{AgentInfo, MasterInfo};
use tepui_core::resources::{Attributes, Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::{agent, executor};
use tepui_core_master as master;
use tepui_core_master::log;

/// Stands for an `agent_failover_timeout` that the scenario has not set.
const AUTOMATIC: Option<std::time::Duration> = Some(std::time::Duration::MAX);

/// The configurations of a simulated cluster's masters, which run either only the replicated log or
/// the complete master.
#[derive(Clone, Debug)]
pub(super) enum Masters {
    /// Bare replicas of the log.
    Log(Vec<log::Config>),
    /// Complete masters, as opposed to bare replicas of the log.
    Whole(Vec<master::Config>),
}

/// A framework in the scenario, with the name of the simulated node that runs its scheduler.
#[derive(Clone, Debug)]
pub(super) struct Framework {
    pub name: String,
    pub spec: FrameworkSpec,
}

/// Everything that a run needs besides its seed.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The path of the scenario's file.
    pub file: String,
    /// The shell command that runs the scenario.
    pub command: &'static str,
    /// The scenario itself.
    pub scenario: Scenario,
    pub(super) masters: Masters,
    pub(super) agents: Vec<AgentSpec>,
    /// The resources from which each run draws those of its agents. May be empty.
    pub(super) random_resources: Vec<Resources>,
    pub(super) frameworks: Vec<Framework>,
    pub(super) replicated: Vec<replicated::Scheduler>,
    pub(super) initial: Option<Arc<Initial>>,
    pub(super) host_planner: Option<HostPlanner>,
    pub(super) network: NetworkConfig,
    pub(super) disks: DiskConfig,
    /// The names of the scenario's variants that this plan includes.
    pub(super) active: Vec<String>,
    /// One plan for each non-empty combination of variants. The index plus one is a bit mask of the
    /// variants.
    combinations: Vec<Plan>,
    /// Why the plan cannot run: only another program contains one of its logics.
    pub(super) refusal: Option<Bad>,
}

impl Plan {
    /// Reads a file and builds its plan.
    ///
    /// # Errors
    /// When the file is not a valid scenario, or has an invalid setting.
    pub fn load(path: &Path) -> Result<Plan, Bad> {
        Plan::load_with(path, &Schedulers::new())
    }

    /// As [`Self::load`], but the scenario may also use the schedulers of another crate.
    ///
    /// It also accepts the logics that `tepui sim` leaves to another program, without checking
    /// their settings. Such a plan cannot run: [`Self::load_to_run`] refuses it.
    ///
    /// # Errors
    /// If the file is not a valid scenario, or has an invalid setting.
    pub fn load_with(path: &Path, schedulers: &Schedulers) -> Result<Plan, Bad> {
        let scenario = scenario::load(path)?;
        Plan::with_combinations(&path.display().to_string(), scenario, schedulers)
    }

    /// Reads a file and builds a plan that this program can run.
    ///
    /// # Errors
    /// As [`Self::load_with`], and if only another program contains one of the scenario's logics.
    pub fn load_to_run(path: &Path, schedulers: &Schedulers) -> Result<Plan, Bad> {
        let scenario = scenario::load(path)?;
        Plan::new(&path.display().to_string(), scenario, schedulers)
    }

    /// Builds the plan of a scenario; `file` is for messages.
    ///
    /// # Errors
    /// When the scenario has an invalid setting, or a logic that only another program contains.
    pub fn new(file: &str, scenario: Scenario, schedulers: &Schedulers) -> Result<Plan, Bad> {
        let plan = Plan::with_combinations(file, scenario, schedulers)?;
        match plan.refusal {
            Some(refusal) => Err(refusal),
            None => Ok(plan),
        }
    }

    fn with_combinations(
        file: &str,
        scenario: Scenario,
        schedulers: &Schedulers,
    ) -> Result<Plan, Bad> {
        let variants = scenario.variants.clone();
        let mut combinations = Vec::new();
        for places in 1..1_usize << variants.len() {
            let takes_part = |(place, _): &(usize, &Variant)| places & (1 << place) != 0;
            let active: Vec<&Variant> = variants
                .iter()
                .enumerate()
                .filter(takes_part)
                .map(|(_, variant)| variant)
                .collect();
            combinations.push(Plan::with(file, scenario.clone(), &active, schedulers)?);
        }
        let mut plan = Plan::with(file, scenario, &[], schedulers)?;
        plan.combinations = combinations;
        Ok(plan)
    }

    /// The command that repeats the run of a seed.
    #[must_use]
    pub fn repeat(&self, seed: u64) -> String {
        format!("{} {} --seed {seed}", self.command, self.file)
    }

    /// The plan with the variants that this seed selects.
    pub(super) fn of_seed(&self, seed: u64) -> &Plan {
        let mut rng = Rng::from_seed(seed, "variants");
        let mut places = 0;
        for (place, variant) in self.scenario.variants.iter().enumerate() {
            places |= usize::from(variant.share.draw(&mut rng)) << place;
        }
        // If no variant is selected, the plan is `self`.
        let combination = places.checked_sub(1);
        combination.map_or(self, |place| &self.combinations[place])
    }

    fn with(
        file: &str,
        scenario: Scenario,
        variants: &[&Variant],
        schedulers: &Schedulers,
    ) -> Result<Plan, Bad> {
        let builder = Builder {
            file,
            scenario: &scenario,
            variants,
            schedulers,
        };
        let mut agents = builder.agents()?;
        let initial = builder.initial(&mut agents)?;
        let masters = builder.masters(initial.as_deref())?;
        builder.check_attributes(&agents)?;
        let mut frameworks = Vec::new();
        let mut replicated = Vec::new();
        let mut refusal = None;
        for entry in &scenario.workload {
            match entry {
                Workload::Replicated(entry) => match schedulers.other_program(&entry.logic) {
                    Some(command) => refusal = Some(builder.left_out(entry, command)),
                    None => replicated.push(builder.replicated(entry)?),
                },
                Workload::Apps(_) | Workload::Jobs(_) => replicated.push(builder.defined(entry)?),
                entry => builder.frameworks(entry, &mut frameworks)?,
            }
        }
        Ok(Plan {
            file: file.to_owned(),
            command: schedulers.command(),
            masters,
            agents,
            random_resources: builder.random_resources()?,
            frameworks,
            replicated,
            initial,
            host_planner: schedulers.host_planner,
            network: builder.network(),
            disks: builder.disks(),
            active: variants
                .iter()
                .map(|variant| variant.name.clone())
                .collect(),
            combinations: Vec::new(),
            refusal,
            scenario,
        })
    }
}

struct Builder<'a> {
    file: &'a str,
    scenario: &'a Scenario,
    /// The scenario's variants that are applied to the plan being built.
    variants: &'a [&'a Variant],
    schedulers: &'a Schedulers,
}

impl Builder<'_> {
    fn bad(&self, what: &str, why: impl std::fmt::Display) -> Bad {
        Bad {
            file: self.file.to_owned(),
            line: None,
            message: format!("{what}: {why}"),
        }
    }

    fn apply<T>(&self, what: &str, base: &T, settings: &Settings) -> Result<T, Bad>
    where
        T: serde::Serialize + serde::de::DeserializeOwned,
    {
        scenario::apply(base, settings).map_err(|bad| self.bad_setting(what, &bad))
    }

    fn bad_setting(&self, what: &str, bad: &BadSetting) -> Bad {
        Bad {
            file: self.file.to_owned(),
            line: Some(bad.line).filter(|line| *line > 0),
            message: format!("{what}: {}", bad.message),
        }
    }

    /// As [`Self::apply`], but then also applies the settings of each variant that the plan
    /// includes.
    fn vary<T>(
        &self,
        what: &str,
        base: &T,
        settings: &Settings,
        of: impl Fn(&Variant) -> &Settings,
    ) -> Result<T, Bad>
    where
        T: serde::Serialize + serde::de::DeserializeOwned,
    {
        let mut config = self.apply(what, base, settings)?;
        for variant in self.variants {
            let settings = of(variant);
            if !settings.is_empty() {
                config = self.apply(&variant.name, &config, settings)?;
            }
        }
        Ok(config)
    }

    fn info(id: u32) -> MasterInfo {
        MasterInfo {
            id: MasterId(id),
            address: format!("{}:5050", MasterId(id)),
        }
    }

    /// The `--masters` list that each master starts with: all initial masters, plus itself if it is
    /// a spare.
    fn infos(&self) -> Vec<(MasterId, Vec<MasterInfo>)> {
        let cluster = &self.scenario.cluster;
        let first: Vec<MasterInfo> = (1..=cluster.masters).map(Self::info).collect();
        let with = |id: u32| {
            let spare = (id > cluster.masters).then(|| Self::info(id));
            first.iter().cloned().chain(spare).collect()
        };
        let all = 1..=cluster.masters + cluster.spare_masters;
        all.map(|id| (MasterId(id), with(id))).collect()
    }

    fn addresses(&self) -> Vec<String> {
        let cluster = &self.scenario.cluster;
        let all = 1..=cluster.masters + cluster.spare_masters;
        all.map(|id| Self::info(id).address).collect()
    }

    fn masters(&self, initial: Option<&Initial>) -> Result<Masters, Bad> {
        let cluster = &self.scenario.cluster;
        let what = "cluster.master";
        let infos = self.infos();
        if cluster.kind == Kind::Log {
            let mut configs = Vec::new();
            for (id, infos) in infos {
                let base = log::Config::new(id, infos).map_err(|why| self.bad(what, why))?;
                let config: log::Config = self.vary(what, &base, &cluster.master, |v| &v.master)?;
                config.validate().map_err(|why| self.bad(what, why))?;
                configs.push(config);
            }
            return Ok(Masters::Log(configs));
        }
        let mut configs = Vec::new();
        for (id, infos) in infos {
            let mut base = master::Config::new(id, infos).map_err(|why| self.bad(what, why))?;
            if let Some(initial) = initial {
                base.leading = initial.state.settings.clone();
            }
            if let Some(order) = cluster.agent_order {
                base.leading.agent_order = order;
            }
            if initial.is_none() {
                base.leading.agent_failover_timeout = AUTOMATIC;
            }
            let mut config: master::Config =
                self.vary(what, &base, &cluster.master, |v| &v.master)?;
            let leading = &mut config.leading;
            if leading.agent_failover_timeout == AUTOMATIC {
                // As with a master's flags, a given `agent_reregister_timeout` is not shortened.
                let is_given =
                    leading.agent_reregister_timeout != base.leading.agent_reregister_timeout;
                leading.agent_failover_timeout =
                    (!is_given).then(|| leading.automatic_failover_timeout());
            }
            config.validate().map_err(|why| self.bad(what, why))?;
            configs.push(config);
        }
        Ok(Masters::Whole(configs))
    }

    fn random_resources(&self) -> Result<Vec<Resources>, Bad> {
        let what = "cluster.random_resources";
        let cluster = &self.scenario.cluster;
        if cluster.copy.is_some() && !cluster.random_resources.is_empty() {
            return Err(self.bad(what, "`copy` already sets the resources of each agent"));
        }
        let parse = |text: &String| Resources::parse(text, &Role::any());
        let all: Result<_, _> = cluster.random_resources.iter().map(parse).collect();
        all.map_err(|why| self.bad(what, why))
    }

    fn revocable(&self) -> Result<Resources, Bad> {
        let what = "cluster.revocable";
        let text = &self.scenario.cluster.revocable;
        if text.is_empty() {
            return Ok(Resources::EMPTY);
        }
        let plain = Resources::parse(text, &Role::any()).map_err(|why| self.bad(what, why))?;
        let items = plain.iter().map(|item| {
            let mut item = item.clone();
            item.kind.revocable = true;
            item
        });
        Resources::new(items).map_err(|why| self.bad(what, why))
    }

    fn agents(&self) -> Result<Vec<AgentSpec>, Bad> {
        let cluster = &self.scenario.cluster;
        let base = agent::Config {
            masters: self.addresses(),
            ..agent::Config::default()
        };
        let config: agent::Config =
            self.vary("cluster.agent", &base, &cluster.agent, |v| &v.agent)?;
        let executor = executor::Config::default();
        let executor = self.apply("cluster.executor", &executor, &cluster.executor)?;
        let groups = match &cluster.agents {
            Agents::Groups(groups) => groups.clone(),
            Agents::Count(count) => vec![AgentGroup {
                count: *count,
                resources: None,
                attributes: None,
                hostname: None,
            }],
        };
        let revocable = self.revocable()?;
        let mut specs = Vec::new();
        for group in groups {
            let resources = group.resources.as_ref().unwrap_or(&cluster.resources);
            let resources = Resources::parse(resources, &Role::any())
                .map_err(|why| self.bad("resources", why))?;
            let attributes = group.attributes.as_ref().unwrap_or(&cluster.attributes);
            for _ in 0..group.count {
                let number = specs.len() + 1;
                let attributes = attributes.replace("{n}", &number.to_string());
                let attributes =
                    Attributes::parse(&attributes).map_err(|why| self.bad("attributes", why))?;
                let info = AgentInfo {
                    id: None,
                    hostname: format!("agent-{number}"),
                    ip: String::new(),
                    port: 5051,
                    resources: resources.clone(),
                    attributes,
                    domain: None,
                    host: None,
                };
                specs.push(AgentSpec {
                    config: config.clone(),
                    executor: executor.clone(),
                    info,
                    revocable: revocable.clone(),
                });
            }
        }
        let mut on_host: BTreeMap<String, u16> = BTreeMap::new();
        for (number, hostname) in cluster.hostnames() {
            specs[number as usize - 1].info.hostname = hostname;
        }
        // Agent groups may put several agents on one host. Masters distinguish such agents by their
        // ports.
        if matches!(cluster.agents, Agents::Groups(_)) {
            for spec in &mut specs {
                let earlier = on_host.entry(spec.info.hostname.clone()).or_default();
                let port = spec.info.port.checked_add(*earlier);
                spec.info.port =
                    port.ok_or_else(|| self.bad("hostname", "too many agents share it"))?;
                *earlier += 1;
            }
        }
        Ok(specs)
    }

    /// Reads `cluster.copy`, and sets the `AgentInfo` of each agent from it.
    fn initial(&self, agents: &mut [AgentSpec]) -> Result<Option<Arc<Initial>>, Bad> {
        let cluster = &self.scenario.cluster;
        if cluster.copy.is_none() {
            return Ok(None);
        }
        let bad = |why: &str| self.bad("cluster.copy", why);
        let read = self.schedulers.copy_reader;
        let read = read.ok_or_else(|| bad("this program cannot read it: use `tepui sim run`"))?;
        if cluster.kind != Kind::Whole || cluster.masters != 1 {
            return Err(bad("it needs `masters: 1`, and the default `kind`"));
        }
        let state = read(self.scenario).map_err(|why| bad(&why))?;
        let copied = state.agents.iter().map(|agent| &agent.info.hostname);
        if !copied.eq(agents.iter().map(|spec| &spec.info.hostname)) {
            return Err(bad("`cluster.agents` must list its hosts, in its order"));
        }
        for (spec, agent) in agents.iter_mut().zip(&state.agents) {
            spec.info = agent.info.clone();
        }
        let initial = Initial::new(state, &Self::info(1)).map_err(|why| bad(&why))?;
        Ok(Some(Arc::new(initial)))
    }

    /// Checks that some agent has each attribute that a target names.
    fn check_attributes(&self, agents: &[AgentSpec]) -> Result<(), Bad> {
        let targets = self.scenario.targets();
        for (name, value) in targets.into_iter().flat_map(Target::attributes) {
            let has = |agent: &AgentSpec| has_attribute(&agent.info.attributes, name, value);
            if !agents.iter().any(has) {
                let why = "no agent has this attribute (cluster: attributes)";
                return Err(self.bad(&format!("{name}={value}"), why));
            }
        }
        Ok(())
    }

    fn network(&self) -> NetworkConfig {
        let net = &self.scenario.cluster.network;
        let base = NetworkConfig::default();
        let or = |span: Option<crate::units::Span>, otherwise| span.map_or(otherwise, |s| s.0);
        NetworkConfig {
            latency: net.latency.unwrap_or(base.latency),
            loss: net.loss,
            duplication: net.duplication,
            duplication_delay: or(net.duplication_delay, base.duplication_delay),
            loopback: base.loopback,
            stall_timeout: or(net.stall_timeout, base.stall_timeout),
            connect_timeout: or(net.connect_timeout, base.connect_timeout),
        }
    }

    fn disks(&self) -> DiskConfig {
        let disk = &self.scenario.cluster.disk;
        let base = DiskConfig::default();
        DiskConfig {
            latency: disk.latency.unwrap_or(base.latency),
            stall: disk.stall,
            stall_for: disk.stall_for.map_or(base.stall_for, |span| span.0),
        }
    }
}
