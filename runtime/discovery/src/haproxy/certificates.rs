//! Chooses the certificate for each host name, and stores the certificate files for HAProxy in
//! `OUTPUT.tls`.
//!
//! Files are named after a digest of their content. So a new certificate changes the configuration,
//! and the files of the running configuration stay valid until the new configuration is loaded.

use super::file::{self, beside, digest};
use super::model::{Claim, Model};
use super::secrets::{self, Certificate, Secrets};
use crate::source::Scheduler;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tepui_services::balancer_labels::is_word;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The file in which [`Certificates::served`] is saved, so that it survives a restart.
const SERVED: &str = "served.json";
/// How often the certificates are checked again, including those that failed a check. A certificate
/// may have become valid or expired in the meantime, or a failing disk may have recovered.
const RECHECK: Duration = Duration::from_secs(60);

/// The last good certificate of a host name.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Served {
    app: String,
    /// The secret that `app` currently names. The served file may still come from a secret that the
    /// app named earlier.
    secret: String,
    file: String,
}

pub struct Certificates {
    haproxy: PathBuf,
    directory: PathBuf,
    wanted: watch::Sender<BTreeSet<String>>,
    secrets: watch::Receiver<Secrets>,
    /// The served certificates, by host name.
    served: BTreeMap<String, Served>,
    /// The result of HAProxy's validation of each certificate file, by file name.
    checked: BTreeMap<String, Result<(), String>>,
    checked_at: Instant,
    /// The files that the latest configuration needs.
    used: BTreeSet<String>,
    _task: JoinSet<()>,
}

impl Certificates {
    pub fn new(scheduler: Arc<Scheduler>, haproxy: PathBuf, output: &Path) -> Certificates {
        let (wanted, names) = watch::channel(BTreeSet::new());
        let (found, secrets) = watch::channel(Secrets::new());
        let mut task = JoinSet::new();
        task.spawn(secrets::follow(scheduler, names, found));
        let directory = beside(output, ".tls");
        let served = fs::read(directory.join(SERVED)).unwrap_or_default();
        Certificates {
            served: serde_json::from_slice(&served).unwrap_or_default(),
            checked: BTreeMap::new(),
            checked_at: Instant::now(),
            used: BTreeSet::new(),
            _task: task,
            haproxy,
            directory,
            wanted,
            secrets,
        }
    }

    pub fn is_due(&self) -> bool {
        let is_old = self.checked_at.elapsed() >= RECHECK && !self.wanted.borrow().is_empty();
        is_old || self.secrets.has_changed().unwrap_or(false)
    }

    /// Adds HTTPS to `model`, and a warning for each problem. If `waits` is false, this does not
    /// wait for secrets that have not been read yet, so that a slow master does not delay other
    /// changes. [`Self::is_due`] becomes true once they arrive.
    pub(crate) async fn add_to(
        &mut self,
        model: &mut Model,
        ip: IpAddr,
        waits: bool,
    ) -> Result<(), String> {
        let names = BTreeSet::from_iter(model.claims.iter().map(|claim| claim.secret.clone()));
        if *self.wanted.borrow() != names {
            self.wanted.send_replace(names.clone());
        }
        if waits {
            let has_all = |all: &Secrets| names.iter().all(|name| all.contains_key(name));
            let _ = self.secrets.wait_for(has_all).await;
        }
        if self.checked_at.elapsed() >= RECHECK {
            self.checked.retain(|_, result| result.is_ok());
            self.checked_at = Instant::now();
        }
        let secrets = self.secrets.borrow_and_update().clone();
        let mut served = BTreeMap::new();
        self.used.clear();
        for claim in owners(&model.claims, &self.served, &mut model.warnings) {
            let (Claim { app, host, .. }, secret) = (claim, claim.secret.clone());
            let last = self.served.get(host).map(|last| last.file.clone());
            // An app that takes over the host name must not inherit another app's key.
            let is_own = |last: &Served| last.app == *app || last.secret == secret;
            let may_keep = self.served.get(host).is_some_and(is_own);
            let last = last.filter(|file| may_keep && self.directory.join(file).is_file());
            let file = self.newest(claim, &secrets).await.unwrap_or_else(|why| {
                let effect = match last {
                    Some(_) => "keeps its last good certificate",
                    None => "is not served with HTTPS",
                };
                let text = format!("{app:?}: {host} {effect}. The secret {secret}: {why}");
                model.warnings.insert(text);
                None
            });
            let app = app.clone();
            served.extend((file.or(last)).map(|file| (host.clone(), Served { app, secret, file })));
        }
        if let Some(list) = self.store(served).map_err(|error| self.failed(&error))? {
            model.serve_https(ip, list, |claim| {
                (self.served.get(&claim.host)).is_some_and(|one| one.secret == claim.secret)
            });
        }
        Ok(())
    }

    /// The file with the secret's current value. `None` if the value has not been read yet.
    async fn newest(&mut self, claim: &Claim, all: &Secrets) -> Result<Option<String>, String> {
        let Some(secret) = all.get(&claim.secret) else {
            return Ok(None);
        };
        let certificate = secret.certificate.as_ref().ok_or(&secret.problem)?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        fits(certificate, &claim.host, now.as_secs().cast_signed())?;
        let name = format!("{}.pem", digest(certificate.pem.as_bytes()));
        let is_lost =
            |result: &Result<_, _>| result.is_ok() && !self.directory.join(&name).is_file();
        if self.checked.get(&name).is_none_or(is_lost) {
            let result = self.check(&name, &certificate.pem).await;
            self.checked.insert(name.clone(), result);
        }
        self.used.insert(name.clone());
        self.checked[&name].clone().map(|()| Some(name))
    }

    /// Writes a certificate, and lets HAProxy validate it in isolation. In the full configuration,
    /// one rejected certificate would block the updates of all apps.
    async fn check(&self, name: &str, pem: &str) -> Result<(), String> {
        let path = self.directory.join(name).display().to_string();
        if !is_word(&path) {
            return Err("HAProxy needs a short --output without spaces or quotes".into());
        }
        let text =
            format!("frontend check\n bind 127.0.0.1:1 ssl crt {path}\n timeout client 1s\n");
        let written = (self.write(name, pem)).and_then(|()| self.write("check.cfg", &text));
        written.map_err(|error| self.failed(&error))?;
        let mut command = Command::new(&self.haproxy);
        command
            .args(["-c", "-f"])
            .arg(self.directory.join("check.cfg"));
        file::run(&mut command).await.map_err(|output| {
            let _ = fs::remove_file(&path);
            match output.lines().find(|line| line.contains(name)) {
                Some(line) if line.contains("inconsistencies") => {
                    String::from("its key does not belong to its certificate")
                }
                line => format!("HAProxy rejects it: {}", line.unwrap_or(&output)),
            }
        })
    }

    /// Writes the `crt-list`, and returns its path. Each line restricts its certificate to one host
    /// name, so that any other names in the certificate have no effect.
    fn store(&mut self, served: BTreeMap<String, Served>) -> io::Result<Option<String>> {
        let line = |(host, one): (&String, &Served)| {
            format!("{} {host}\n", self.directory.join(&one.file).display())
        };
        let list: String = served.iter().map(line).collect();
        let name = format!("{}.list", digest(list.as_bytes()));
        self.used
            .extend(served.values().map(|one| one.file.clone()));
        if served.is_empty() {
            self.served = served;
            return Ok(None);
        }
        self.used.extend([name.clone(), String::from(SERVED)]);
        let path = self.directory.join(&name);
        if served != self.served || !path.is_file() {
            self.write(&name, &list)?;
            self.write(SERVED, &serde_json::to_string(&served)?)?;
            self.served = served;
        }
        Ok(Some(path.display().to_string()))
    }

    /// Writes a file atomically, readable only by this user.
    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        (DirBuilder::new().recursive(true))
            .create(self.directory.parent().unwrap_or(&self.directory))?;
        (DirBuilder::new().recursive(true).mode(0o700)).create(&self.directory)?;
        let (new, mut options) = (self.directory.join("new"), OpenOptions::new());
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(new, self.directory.join(name))
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("cannot write to {}: {error}", self.directory.display())
    }

    /// Deletes unused certificate files. Call this once the latest configuration is loaded.
    pub fn remove_unused(&mut self) {
        self.checked.retain(|name, _| self.used.contains(name));
        for entry in fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten()
        {
            if !self.used.contains(&*entry.file_name().to_string_lossy())
                && let Err(error) = fs::remove_file(entry.path())
            {
                tracing::warn!("cannot remove {}: {error}", entry.path().display());
            }
        }
    }
}

/// For each host name, selects the claim whose certificate is served. The app that already owns the
/// host name keeps it. If that app no longer claims it, an app with the same secret takes over.
/// Otherwise a host name that is claimed with different secrets gets no certificate, because
/// choosing one could send one team's requests to another team.
fn owners<'a>(
    claims: &'a [Claim],
    served: &BTreeMap<String, Served>,
    warnings: &mut BTreeSet<String>,
) -> Vec<&'a Claim> {
    let mut ordered = Vec::from_iter(claims);
    ordered.sort_by_key(|claim| {
        let last = served.get(&claim.host);
        last.map(|last| (last.app != claim.app, last.secret != claim.secret))
    });
    let mut owners: BTreeMap<&str, &Claim> = BTreeMap::new();
    let mut contested = BTreeSet::new();
    for claim in ordered {
        let Claim { app, host, .. } = claim;
        let owner = *owners.entry(host).or_insert(claim);
        if owner.secret == claim.secret {
            continue;
        }
        let was_served = |last: &Served| last.app == owner.app || last.secret == owner.secret;
        let why = if owner.app == *app || served.get(host).is_some_and(was_served) {
            String::from("another app has that host name with another secret")
        } else {
            contested.insert(host.as_str());
            format!(
                "{:?} names another secret for it. Remove one of the labels, or name the same \
                 secret in both",
                owner.app
            )
        };
        warnings.insert(format!("{app:?}: {host} is not served with HTTPS: {why}"));
    }
    owners.retain(|host, _| !contested.contains(host));
    owners.into_values().collect()
}

fn fits(certificate: &Certificate, host: &str, now: i64) -> Result<(), String> {
    let wildcard = host.split_once('.').map(|(_, rest)| format!("*.{rest}"));
    let covers = |name: &String| name == host || Some(name) == wildcard.as_ref();
    let names = &certificate.names;
    if !names.iter().any(covers) {
        let some = &names[..names.len().min(5)];
        return Err(format!("its certificate is for other names: {some:?}"));
    }
    match now {
        _ if now < certificate.from => Err("its certificate is not valid yet".into()),
        _ if now > certificate.until => Err("its certificate has expired".into()),
        _ => Ok(()),
    }
}

#[test]
fn a_certificate_fits_its_names_while_it_is_valid() {
    let certificate = Certificate {
        names: vec!["*.shop.example".into(), "blog.example".into()],
        from: 10,
        until: 20,
        ..Certificate::default()
    };
    let fits = |host, now| fits(&certificate, host, now).is_ok();
    assert!(fits("www.shop.example", 10) && fits("blog.example", 20));
    assert!(!fits("shop.example", 15) && !fits("a.b.shop.example", 15));
    assert!(!fits("blog.example", 9) && !fits("blog.example", 21));
}
