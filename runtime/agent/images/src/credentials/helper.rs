//! Runs credential helpers: programs named `docker-credential-NAME` that store registry logins.

use super::Login;
use crate::error::{Error, excerpt};
use crate::reference::Reference;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::Deserialize;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::time::timeout;

const TIME_LIMIT: Duration = Duration::from_secs(30);
const ANSWER_MAX: u64 = 64 * 1024;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    username: String,
    secret: String,
}

/// Asks the credential helper program `docker-credential-NAME` for the login to the image's
/// registry. Returns `None` if the helper has no login for that registry.
pub(super) async fn ask(name: &str, reference: &Reference) -> Result<Option<Login>, Error> {
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if !name.chars().all(valid) {
        let name = excerpt(name);
        return Err(Error::Credentials(format!(
            "'{name}' is not the name of a credential helper"
        )));
    }
    let registry = match reference.host() {
        "docker.io" => "https://index.docker.io/v1/",
        host => host,
    };
    let program = format!("docker-credential-{name}");
    let login = run(&program, registry, TIME_LIMIT).await;
    login.map_err(|reason| Error::Credentials(format!("{program} get: {}", excerpt(&reason))))
}

async fn run(program: &str, registry: &str, limit: Duration) -> Result<Option<Login>, String> {
    let mut child = Command::new(program)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| error.to_string())?;
    let _killer = Killer::new(&child);
    let answer = timeout(limit, exchange(&mut child, registry)).await;
    let answer = answer
        .map_err(|_| format!("no answer within {limit:?}"))?
        .map_err(|error| error.to_string())?;
    // The exit status is ignored: the agent's reaper may have collected it already.
    if answer.contains("credentials not found") {
        return Ok(None);
    }
    let parsed: Result<Answer, _> = serde_json::from_str(&answer);
    let parsed = parsed.map_err(|error| match answer.contains("Secret") {
        true => error.to_string(),
        // The output contains no `Secret` field, so it is the helper's error message and is safe to
        // show.
        false => answer,
    })?;
    Ok(Some(match parsed.username.as_str() {
        "<token>" => Login::IdentityToken(parsed.secret),
        _ => Login::Password {
            user: parsed.username,
            password: parsed.secret,
        },
    }))
}

async fn exchange(child: &mut Child, registry: &str) -> std::io::Result<String> {
    if let Some(mut input) = child.stdin.take() {
        // Ignore errors: a helper that reads no input may already have exited.
        let _ = input.write_all(format!("{registry}\n").as_bytes()).await;
    }
    let mut answer = String::new();
    if let Some(output) = child.stdout.take() {
        output.take(ANSWER_MAX).read_to_string(&mut answer).await?;
    }
    Ok(answer)
}

/// Kills the program if it is still running. Uses a pidfd, because the pid may belong to another
/// process once the agent's reaper has collected the program.
struct Killer(Option<std::os::fd::OwnedFd>);

impl Killer {
    fn new(child: &Child) -> Killer {
        let pid = child
            .id()
            .and_then(|pid| i32::try_from(pid).ok())
            .and_then(Pid::from_raw);
        Killer(pid.and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok()))
    }
}

impl Drop for Killer {
    fn drop(&mut self) {
        if let Some(process) = &self.0 {
            let _ = pidfd_send_signal(process, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Login, run};
    use std::path::Path;
    use std::time::{Duration, Instant};

    /// Writes an executable script. Another process writes it, because the kernel refuses to
    /// execute files that are open for writing, and children of parallel tests may inherit them.
    fn script(directory: &Path, text: &str) -> String {
        let path = directory.join("helper").to_str().unwrap().to_owned();
        let write = "printf '#!/bin/sh\\n%s\\n' \"$2\" > \"$1\" && chmod 700 \"$1\"";
        let mut shell = std::process::Command::new("sh");
        let status = shell
            .args(["-c", write, "sh", &path, text])
            .status()
            .unwrap();
        assert!(status.success());
        path
    }

    #[tokio::test]
    async fn answers_are_parsed() {
        let directory = tempfile::tempdir().unwrap();
        let answer = |user: &str| {
            let json = format!(r#"{{"ServerURL":"x","Username":"{user}","Secret":"s"}}"#);
            format!("read registry; [ $registry = a.io ] && echo '{json}'")
        };
        let password = Login::Password {
            user: "u".to_owned(),
            password: "s".to_owned(),
        };
        let cases = [
            (answer("u"), Ok(Some(password))),
            (
                answer("<token>"),
                Ok(Some(Login::IdentityToken("s".to_owned()))),
            ),
            (
                "echo credentials not found in native keychain; exit 1".to_owned(),
                Ok(None),
            ),
            (
                "printf 'it is locked'; exit 1".to_owned(),
                Err("it is locked".to_owned()),
            ),
        ];
        for (text, expected) in cases {
            let program = script(directory.path(), &text);
            let login = run(&program, "a.io", Duration::from_secs(30)).await;
            assert!(login == expected, "{text}");
        }
        assert!(
            run("/missing", "a.io", Duration::from_secs(30))
                .await
                .is_err()
        );
    }

    #[tokio::test]
    async fn silent_programs_are_killed() {
        let directory = tempfile::tempdir().unwrap();
        let pid_file = directory.path().join("pid");
        let text = format!("echo $$ > {}; exec sleep 1000", pid_file.display());
        let program = script(directory.path(), &text);
        let login = run(&program, "a.io", Duration::from_secs(1)).await;
        assert!(login.is_err_and(|error| error.contains("no answer")));
        // The pid file is missing if the helper was killed before it could write the file.
        let pid = std::fs::read_to_string(pid_file).unwrap_or_default();
        let command = format!("/proc/{}/cmdline", pid.trim());
        let start = Instant::now();
        // A killed process has an empty command line until it is reaped.
        while std::fs::read(&command).is_ok_and(|command| !command.is_empty()) {
            assert!(start.elapsed() < Duration::from_secs(30), "it still runs");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
