//! `tepui service`: one instance of the scheduler of services, with Marathon's API and its flags'
//! names.

use super::flags::InstanceFlags;
use super::unneeded::Unneeded;
use super::{CRON, SERVICE};
use crate::marathon::{Settings, Usage};
use axum::Router;
use clap::Args;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::time::Duration;
use tepui_apps::{Config, PathId, PortList, Reclaim, Services, VolumeLimits};
use tepui_core::resources::Role;
use tepui_process::cli::Failure;
use tepui_process::net::address;

/// Flags of `tepui service`.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct Flags {
    #[command(flatten)]
    instance: InstanceFlags,
    /// The host:port of the 'tepui cron' instance to which /scheduler and /v1/scheduler are
    /// forwarded [default: port 4400 of this host].
    #[arg(long, env = "TEPUI_CRON", value_parser = address::parse)]
    cron: Option<String>,
    /// The roles whose resources an app uses by default: role[,role..], where * is unreserved
    /// [default: all that are offered].
    #[arg(long = "default_accepted_resource_roles", env = "TEPUI_DEFAULT_ACCEPTED_RESOURCE_ROLES",
          value_delimiter = ',', value_parser = role)]
    accepted_roles: Vec<Role>,
    /// The lowest service port to assign to apps.
    #[arg(long, env = "TEPUI_LOCAL_PORT_MIN", default_value_t = 10_000,
          value_parser = clap::value_parser!(u16).range(1..))]
    local_port_min: u16,
    /// The highest service port to assign to apps.
    #[arg(long, env = "TEPUI_LOCAL_PORT_MAX", default_value_t = 20_000)]
    local_port_max: u16,
    /// The TCP ports on which apps may make load balancers listen, such as 25,1024-65535, or none
    /// [default: all from 1024 on except Tepui's own, and 80 and 443].
    #[arg(long, env = "TEPUI_PUBLISHABLE_PORTS", value_name = "PORTS")]
    publishable_ports: Option<PortList>,
    /// A prefix for the names of the HOST and PORT variables of tasks.
    #[arg(long, env = "TEPUI_ENV_VARS_PREFIX")]
    env_vars_prefix: Option<String>,
    /// How many milliseconds a task with ports is shown as TASK_KILLING before it is signalled, so
    /// that load balancers stop sending it requests.
    #[arg(long, env = "TEPUI_TASK_DRAIN_TIME", default_value_t = millis(Config::default().drain))]
    task_drain_time: u32,
    /// How many milliseconds a new task must run before it replaces an old one, if its app has a
    /// rollout or no health checks. 0 disables the wait.
    #[arg(long, env = "TEPUI_TASK_MIN_UPTIME",
          default_value_t = millis(Config::default().min_uptime))]
    task_min_uptime: u32,
    /// A task that is not running after this many milliseconds is replaced.
    #[arg(long, env = "TEPUI_TASK_LAUNCH_TIMEOUT",
          default_value_t = millis(Config::default().launch_timeout),
          value_parser = clap::value_parser!(u32).range(1_000..))]
    task_launch_timeout: u32,
    /// Abandon a reservation that has not been offered after this many milliseconds.
    #[arg(long, env = "TEPUI_TASK_RESERVATION_TIMEOUT",
          default_value_t = millis(Config::default().reservation_timeout),
          value_parser = clap::value_parser!(u32).range(1_000..))]
    task_reservation_timeout: u32,
    /// How many versions to keep of each app, and of the groups.
    #[arg(long, env = "TEPUI_MAX_VERSIONS", alias = "zk_max_versions",
          default_value_t = Config::default().versions_max as u32,
          value_parser = clap::value_parser!(u32).range(1..))]
    max_versions: u32,
    /// How many deployments may run at once.
    #[arg(long, env = "TEPUI_MAX_RUNNING_DEPLOYMENTS",
          default_value_t = Config::default().deployments_max as u32,
          value_parser = clap::value_parser!(u32).range(1..))]
    max_running_deployments: u32,
    /// How long the persistent volumes of a deleted app can be recovered. With 0secs, they are
    /// deleted with the app.
    #[arg(long, env = "TEPUI_KEEP_VOLUMES", default_value = "7days",
          value_parser = tepui_mesos::duration::parse)]
    keep_volumes: Duration,
    /// Whether to delete kept volumes early when an app needs their disk space, provided that the
    /// app's author has permission to wipe them.
    #[arg(long, env = "TEPUI_RECLAIM_VOLUMES", default_value_t = false, num_args = 0..=1,
          default_missing_value = "true", require_equals = true, action = clap::ArgAction::Set)]
    reclaim_volumes: bool,
    /// The total size that the named volumes of a group may have, such as 100Gi,/shop=1Ti. A size
    /// without a group applies to each other top-level group [default: no limit].
    #[arg(long, env = "TEPUI_VOLUME_LIMITS", value_name = "LIMITS", value_parser = volume_limits)]
    volume_limits: Option<VolumeLimits>,
    /// The total size that the images of each top-level group may have in the cluster. Layers that
    /// several images share count once.
    #[arg(long, env = "TEPUI_IMAGE_SPACE", default_value = "50Gi", value_name = "SIZE",
          value_parser = mib)]
    image_space: u64,
    /// Whether a load balancer needs the permission 'balance' to send reports. Otherwise 'view' on
    /// the whole cluster suffices.
    #[arg(long, env = "TEPUI_REQUIRE_BALANCE_PERMISSION", default_value_t = true, num_args = 0..=1,
          default_missing_value = "true", require_equals = true, action = clap::ArgAction::Set)]
    require_balance_permission: bool,
    /// With top, the apps in each new top-level group get the role with the group's name.
    #[arg(long, env = "TEPUI_NEW_GROUP_ENFORCE_ROLE", default_value = "off",
          value_parser = ["off", "top"], ignore_case = true)]
    new_group_enforce_role: String,
    #[command(flatten)]
    unneeded: Unneeded,
}

fn role(text: &str) -> Result<Role, String> {
    Role::new(text).map_err(|error| error.to_string())
}

fn mib(size: &str) -> Result<u64, String> {
    tepui_formats::short::whole_mib(&size.into()).map_err(|why| why.to_string())
}

fn volume_limits(text: &str) -> Result<VolumeLimits, String> {
    const ENTRIES_MAX: usize = 1_000;
    let entries = Vec::from_iter(text.split(',').map(str::trim));
    if entries.len() > ENTRIES_MAX {
        return Err(format!("give at most {ENTRIES_MAX} limits"));
    }
    let mut limits = VolumeLimits::default();
    for entry in entries {
        let earlier = match entry.split_once('=') {
            Some((group, size)) => {
                let id = PathId::parse(group.trim());
                let id = id.map_err(|_| format!("'{group}' is not a group, such as /shop"))?;
                limits.groups.insert(id, mib(size)?)
            }
            None => limits.each_mib.replace(mib(entry)?),
        };
        if earlier.is_some() {
            return Err(format!(
                "'{entry}' repeats a limit: give each once, without commas in sizes"
            ));
        }
    }
    Ok(limits)
}

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

impl Flags {
    fn config(&self) -> Result<Config, Failure> {
        if self.local_port_min > self.local_port_max {
            return Err(Failure::usage(
                "--local_port_min must not be above --local_port_max",
            ));
        }
        let own = role(&self.instance.mesos_role);
        Ok(Config {
            role: own.map_err(|why| Failure::usage(format!("--mesos_role: {why}")))?,
            accepted_roles: self.accepted_roles.clone(),
            service_ports: self.local_port_min..=self.local_port_max,
            publishable_ports: self.publishable_ports.clone(),
            env_prefix: self.env_vars_prefix.clone().unwrap_or_default(),
            drain: Duration::from_millis(self.task_drain_time.into()),
            min_uptime: Duration::from_millis(self.task_min_uptime.into()),
            launch_timeout: Duration::from_millis(self.task_launch_timeout.into()),
            reservation_timeout: Duration::from_millis(self.task_reservation_timeout.into()),
            versions_max: self.max_versions as usize,
            deployments_max: self.max_running_deployments as usize,
            user: self.instance.default_user()?,
            keep_volumes: self.keep_volumes,
            volume_limits: self.volume_limits.clone().unwrap_or_default(),
            image_space_mib: self.image_space,
            reclaim: match self.reclaim_volumes {
                true => Reclaim::ByPermission,
                false => Reclaim::Never,
            },
            new_groups_enforce_roles: self.new_group_enforce_role.eq_ignore_ascii_case("top"),
            ..Config::default()
        })
    }

    /// The routes of Chronos' API, which are proxied to `tepui cron`.
    fn to_cron(&self) -> Router {
        let beside = match self.instance.ip() {
            ip if ip.is_unspecified() => SocketAddr::new(Ipv4Addr::LOCALHOST.into(), CRON.port),
            ip => SocketAddr::new(ip, CRON.port),
        };
        let address = self.cron.clone().unwrap_or_else(|| beside.to_string());
        let remedy =
            "Start 'tepui cron' there, or specify an instance with 'tepui service --cron'.";
        let proxy = crate::instance::proxy(address, remedy, crate::chronos::refuse);
        let add = |router: Router, prefix| {
            router.route_service(&format!("{prefix}/{{*rest}}"), proxy.clone().into_service())
        };
        crate::chronos::PREFIXES
            .into_iter()
            .fold(Router::new(), add)
    }
}

/// Runs the instance until a signal stops it.
///
/// # Errors
/// When a flag is invalid, the port is taken, or the masters reject the instance.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    flags.unneeded.report();
    let config = flags.config()?;
    let usage = Usage::default();
    let work_dir = flags.instance.work_dir.as_deref();
    let settings = Settings {
        master: flags.instance.master.addresses().join(","),
        framework_name: flags.instance.name(SERVICE).to_owned(),
        failover_timeout: Duration::from_secs(flags.instance.failover_timeout.into()),
        user: Some(flags.instance.user()?),
        webui_url: None,
        has_password: flags.instance.http_credentials.is_some(),
        requires_balance_permission: flags.require_balance_permission,
        config: config.clone(),
        usage: usage.clone(),
    };
    let router = |instance, audit| {
        if let Some(work_dir) = work_dir {
            usage.load(work_dir);
        }
        crate::marathon::audit_deletions(&instance, audit);
        let secrets = crate::secrets::Requests {
            all: tepui_apps::Request::Secrets,
            changed: tepui_apps::Request::ChangedSecrets,
        };
        crate::secrets::follow(&instance, secrets);
        crate::revocations::follow(&instance);
        crate::settings::store(&instance, |_| tepui_apps::Request::StoreSettings);
        crate::settings::store_moves(&instance);
        let marathon = crate::marathon::start(instance, settings);
        flags.to_cron().fallback_service(marathon)
    };
    let ended = super::run::<Services>(
        &flags.instance,
        SERVICE,
        |info| Config {
            framework: Some(info.clone()),
            is_trial: tepui_http::secure::is_trial(),
            // An insecure cluster has no permissions, so `ByPermission` means `Always` there.
            // Decide this here, because the security mode is not known earlier.
            reclaim: match config.reclaim {
                Reclaim::ByPermission if !tepui_http::secure::is_on() => Reclaim::Always,
                other => other,
            },
            ..config
        },
        crate::marathon::refuse,
        router,
    );
    if let Some(work_dir) = work_dir {
        usage.save(work_dir);
    }
    ended
}

#[test]
fn limits_of_volumes_have_units_and_groups() {
    let limits = volume_limits("1Gi, /shop = 2G,blog/old=0").unwrap();
    assert_eq!(limits.each_mib, Some(1024));
    assert_eq!(
        (limits.groups["/shop"], limits.groups["/blog/old"]),
        (2048, 0)
    );
    for text in ["", "1,024", "big", "/Shop=1", "/a=-1", "/a=1,a=2", "/a="] {
        assert!(volume_limits(text).is_err(), "{text}");
    }
}
