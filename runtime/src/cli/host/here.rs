//! The components that `tepui start NAME` runs in its own process.

use super::components::Host;
use super::config::{self, Role, Settings};
use super::{first_start, names, running};
use crate::cli::{self, Arguments};
use clap::FromArgMatches;
use std::path::Path;
use std::process::ExitCode;
use tepui_process::cli::{Failure, process, security};

/// Where HAProxy's configuration is written by default: the `StateDirectory=` of its unit.
const HAPROXY_OUTPUT: &str = "/var/lib/tepui/haproxy/haproxy.cfg";

/// Runs a master that may not be a member yet, or lacks names in its certificate. A thread asks the
/// leader for both.
pub(super) fn new_master(host: Host) -> Result<ExitCode, Failure> {
    let settings = host.settings(Role::Master);
    let file = host.directory.join(config::FILE);
    std::thread::spawn(move || {
        process::block_on(1, async {
            running::until_member(&host).await;
            names::follow(&host).await;
            Ok(())
        })
    });
    run(Role::Master.name(), &settings, &file)
}

/// Runs the app scheduler of a new cluster, with a thread that applies `tepui init`'s choices.
pub(super) fn first_service(host: Host) -> Result<ExitCode, Failure> {
    let settings = host.settings(Role::Service);
    let file = host.directory.join(config::FILE);
    std::thread::spawn(move || {
        process::block_on(1, async {
            security::identified().await;
            first_start::apply(&host).await;
            Ok(())
        })
    });
    run(Role::Service.name(), &settings, &file)
}

/// Runs `dns` or `haproxy` with the flags in its file. The host need not be in the cluster.
pub(super) fn discovery(name: &str) -> Result<ExitCode, Failure> {
    let path = format!("/etc/tepui/{name}.toml");
    let text = tepui_process::text_file::read(&path).map_err(|error| format!(": {error}"));
    let settings = text
        .and_then(|text| parse(name, &text))
        .map_err(|why| Failure::usage(format!("{path}{why}")))?;
    run(name, &settings, Path::new(&path))
}

/// Parses the file of `dns` or `haproxy`. The caller puts the file's name before an error.
fn parse(name: &str, text: &str) -> Result<Settings, String> {
    let mut settings = config::checked(text, &config::subcommand(name), config::from_toml(text)?)?;
    if settings.contains_key("master") == settings.contains_key("marathon") {
        return Err(String::from(
            ": set either master = [\"HOST:5050\"] or marathon = [\"HOST:8080\"]",
        ));
    }
    if name == "haproxy" {
        let output = settings.entry(String::from("output"));
        output.or_insert_with(|| HAPROXY_OUTPUT.into());
    }
    Ok(settings)
}

fn run(name: &str, settings: &Settings, file: &Path) -> Result<ExitCode, Failure> {
    let command = config::subcommand(name);
    let flags = settings
        .iter()
        .filter_map(|(key, value)| config::argument(&command, key, value));
    let words = ["tepui", name].map(String::from).into_iter().chain(flags);
    let matches = cli::parser(name).try_get_matches_from(words);
    let arguments = matches
        .and_then(|matches| Arguments::from_arg_matches(&matches))
        .map_err(|error| Failure::usage(error.to_string()))?;
    let result = match arguments.command {
        cli::Command::Master(flags) => tepui_master::cli::run(&flags),
        cli::Command::Service(flags) => tepui_schedulers::cli::service::run(&flags),
        cli::Command::Dns(flags) => cli::discovery::dns(*flags),
        cli::Command::Haproxy(flags) => cli::discovery::haproxy(*flags),
        _ => unreachable!("{name} is started as a program"),
    };
    result.map_err(|mut failure| {
        // Report an invalid flag value as a usage error, so that systemd does not restart the unit:
        // a restart cannot fix the value.
        if failure.message.starts_with("--") {
            failure = Failure::usage(failure.message);
        }
        config::located(file, name, failure)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_of_the_package_are_valid_and_a_typing_error_has_its_line() {
        let dns = include_str!("../../../deploy/package/units/dns.toml");
        let haproxy = include_str!("../../../deploy/package/units/haproxy.toml");
        for (name, text) in [("dns", dns), ("haproxy", haproxy)] {
            assert!(parse(name, text).unwrap_err().contains("set either master"));
            let text = text.replace("# ", "## ").replace("\n#", "\n");
            let settings = parse(name, &text).unwrap();
            assert_eq!(settings["token_file"], "/etc/tepui/view.token");
            assert_eq!(settings.contains_key("output"), name == "haproxy");
        }
        assert_eq!(
            parse("dns", "master = 'm1'\nresolver = '::1'").unwrap_err(),
            ":2: the dns has no flag resolver: did you mean resolvers?"
        );
    }
}
