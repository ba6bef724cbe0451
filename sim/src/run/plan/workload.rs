//! Builds the frameworks of a plan from the scenario's workload.

use super::{Builder, Framework};
use crate::framework::{BuiltIn, FrameworkSpec, LogicSpec, reserver};
use crate::replicated::ReplicatedLogic;
use crate::run::replicated;
use crate::scenario::{self, Bad, BadSetting, FrameworkSettings, Workload, numbered};
use crate::units::Span;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;
use tepui_core::frameworks::{TaskTemplate, execute};
use tepui_core::model::{Capabilities, CommandInfo, FrameworkInfo, Label, Wants};
use tepui_core::resources::{Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler;
use tepui_frameworks::batch::{self, Arrivals};
use tepui_frameworks::service;

/// The default failover timeout of `tepui service` and `tepui cron`.
const FAILOVER_TIMEOUT: Span = Span(Duration::from_secs(604_800));

impl Builder<'_> {
    pub(super) fn frameworks(
        &self,
        entry: &Workload,
        into: &mut Vec<Framework>,
    ) -> Result<(), Bad> {
        let (name, count, settings) = match entry {
            Workload::Service(s) => (s.name.as_str(), s.frameworks, &s.framework),
            Workload::Batch(b) => (b.name.as_str(), b.frameworks, &b.framework),
            Workload::Execute(e) => (e.name.as_str(), e.frameworks, &e.framework),
            Workload::Reserver(r) => (r.name.as_str(), r.frameworks, &r.framework),
            Workload::Scheduler(s) => (s.name(), s.frameworks, &s.framework),
            Workload::Append(_) | Workload::Replicated(_) => return Ok(()),
            Workload::Apps(_) | Workload::Jobs(_) => return Ok(()),
            Workload::Outside(outside) => {
                let why = "an `outside` scheduler needs a port: use `tepui sim serve`";
                return Err(self.bad(&outside.name, why));
            }
        };
        for name in numbered(name, count) {
            let logic = match entry {
                Workload::Service(service) => self.service(&name, service)?,
                Workload::Batch(batch) => self.batch(&name, batch)?,
                Workload::Execute(execute) => self.execute(&name, execute)?,
                Workload::Reserver(reserver) => self.reserver(&name, reserver)?,
                Workload::Scheduler(own) => self.own(&name, own)?,
                _ => unreachable!("returned above"),
            };
            let spec = FrameworkSpec {
                config: self.driver(&name, &scheduler::Config::default(), settings)?,
                info: self.description(&name, settings)?,
                logic,
                masters: self.addresses(),
            };
            into.push(Framework { name, spec });
        }
        Ok(())
    }

    pub(super) fn replicated(
        &self,
        entry: &scenario::ReplicatedScheduler,
    ) -> Result<replicated::Scheduler, Bad> {
        let logic = self
            .schedulers
            .configure_replicated(&entry.logic, &entry.settings);
        self.instances(entry.name(), entry.instances, &entry.framework, logic)
    }

    /// The error for a logic that only the program behind `command` contains.
    pub(super) fn left_out(&self, entry: &scenario::ReplicatedScheduler, command: &str) -> Bad {
        let why = format!(
            "the logic '{}' tests Tepui itself, and is not part of this program. In a checkout of \
             Tepui's source, run `{command} {}`",
            entry.logic, self.file
        );
        self.bad("workload", why)
    }

    /// Builds the scheduler for an `apps` or `jobs` workload.
    pub(super) fn defined(&self, entry: &Workload) -> Result<replicated::Scheduler, Bad> {
        let Some((read_apps, read_jobs)) = self.schedulers.readers else {
            let why = "this program cannot read `apps` and `jobs`: use `tepui sim run`";
            return Err(self.bad("workload", why));
        };
        let all = self.scenario;
        let directory = Path::new(self.file).parent().unwrap_or(Path::new(""));
        let (name, count, role, logic) = match entry {
            Workload::Apps(a) => (&a.name, a.schedulers, &a.role, read_apps(all, a, directory)),
            Workload::Jobs(j) => (&j.name, j.schedulers, &j.role, read_jobs(all, j, directory)),
            _ => unreachable!("the caller checked the workload's kind"),
        };
        let framework = FrameworkSettings {
            role: role.clone(),
            failover_timeout: FAILOVER_TIMEOUT,
            ..FrameworkSettings::default()
        };
        self.instances(name, count, &framework, logic)
    }

    fn instances(
        &self,
        name: &str,
        count: NonZeroU32,
        framework: &FrameworkSettings,
        logic: Result<ReplicatedLogic, BadSetting>,
    ) -> Result<replicated::Scheduler, Bad> {
        let base = scheduler::replicated::Config::new(name, name);
        base.validate().map_err(|why| self.bad(name, why))?;
        Ok(replicated::Scheduler {
            name: name.to_owned(),
            instances: count.get(),
            logic: logic.map_err(|bad| self.bad_setting(name, &bad))?,
            driver: self.driver(name, &base.driver, framework)?,
            info: self.description(name, framework)?,
            masters: self.addresses(),
        })
    }

    fn driver(
        &self,
        name: &str,
        base: &scheduler::Config,
        settings: &FrameworkSettings,
    ) -> Result<scheduler::Config, Bad> {
        let cluster = &self.scenario.cluster;
        let base = self.apply("cluster.scheduler", base, &cluster.scheduler)?;
        let config: scheduler::Config =
            self.vary("scheduler", &base, &settings.scheduler, |v| &v.scheduler)?;
        config.validate().map_err(|why| self.bad(name, why))?;
        Ok(config)
    }

    fn description(&self, name: &str, settings: &FrameworkSettings) -> Result<FrameworkInfo, Bad> {
        let role = Role::new(&settings.role).map_err(|why| self.bad("role", why))?;
        Ok(FrameworkInfo {
            id: None,
            user: String::from("root"),
            name: name.to_owned(),
            roles: vec![role],
            failover_timeout: settings.failover_timeout.0,
            checkpoint: settings.checkpoint,
            capabilities: Capabilities {
                partition_aware: settings.partition_aware,
                gpu_resources: settings.gpu_resources,
                task_killing_state: true,
                ..Capabilities::default()
            },
            principal: None,
            hostname: name.to_owned(),
            webui_url: None,
            wants: Wants::new(),
            verbatim: std::sync::Arc::default(),
        })
    }

    fn template(&self, name: &str, resources: &str, command: &str) -> Result<TaskTemplate, Bad> {
        let resources = Resources::parse(resources, &Role::any())
            .map_err(|why| self.bad(&format!("{name}: resources"), why))?;
        Ok(TaskTemplate {
            name: name.to_owned(),
            resources,
            command: CommandInfo::shell(command),
            ..TaskTemplate::default()
        })
    }

    fn service(&self, name: &str, entry: &scenario::Service) -> Result<LogicSpec, Bad> {
        let mut task = self.template(name, &entry.resources, &entry.command)?;
        if entry.ignores_sigterm {
            task.labels.push(Label {
                key: crate::host::STUBBORN_LABEL.to_owned(),
                value: None,
            });
        }
        let base = service::Config {
            task,
            instances: entry.instances,
            ..service::Config::default()
        };
        let config: service::Config = self.vary(name, &base, &entry.settings, |v| &v.service)?;
        config.validate().map_err(|why| self.bad(name, why))?;
        Ok(LogicSpec::BuiltIn(BuiltIn::Service(config)))
    }

    fn batch(&self, name: &str, entry: &scenario::Batch) -> Result<LogicSpec, Bad> {
        let random = batch::Random {
            jobs: Some(entry.jobs),
            interval: entry.every.0,
            duration_min: entry.lasts.0.0,
            duration_max: entry.lasts.1.0,
            ..batch::Random::default()
        };
        let base = batch::Config {
            task: self.template(name, &entry.resources, "true")?,
            arrivals: Arrivals::Random(random),
            ..batch::Config::default()
        };
        let config: batch::Config = self.vary(name, &base, &entry.settings, |v| &v.batch)?;
        config.validate().map_err(|why| self.bad(name, why))?;
        let jobs = Rng::from_seed(0, name);
        Ok(LogicSpec::BuiltIn(BuiltIn::Batch(config, jobs)))
    }

    fn execute(&self, name: &str, entry: &scenario::Execute) -> Result<LogicSpec, Bad> {
        let base = execute::Config {
            task: self.template(name, &entry.resources, &entry.command)?,
            instances: entry.instances,
            ..execute::Config::default()
        };
        let config: execute::Config = self.apply(name, &base, &entry.settings)?;
        config.validate().map_err(|why| self.bad(name, why))?;
        Ok(LogicSpec::BuiltIn(BuiltIn::Execute(config)))
    }

    fn reserver(&self, name: &str, entry: &scenario::Reserver) -> Result<LogicSpec, Bad> {
        let base = reserver::Config {
            operations: entry.operations,
            ..reserver::Config::default()
        };
        let config: reserver::Config = self.apply(name, &base, &entry.settings)?;
        config.validate().map_err(|why| self.bad(name, why))?;
        if entry.framework.role == "*" {
            let why = "nothing can be reserved for '*': say framework: { role: NAME }";
            return Err(self.bad(name, why));
        }
        let dice = Rng::from_seed(0, name);
        Ok(LogicSpec::BuiltIn(BuiltIn::Reserver(config, dice)))
    }

    fn own(&self, name: &str, entry: &scenario::OwnScheduler) -> Result<LogicSpec, Bad> {
        let logic = self
            .schedulers
            .configure(&entry.logic, &entry.settings)
            .map_err(|bad| self.bad_setting(name, &bad))?;
        Ok(LogicSpec::Own(logic))
    }
}
