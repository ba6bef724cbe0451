//! Chooses the certificate for each host name, and stores the certificate files for HAProxy in
//! `OUTPUT.tls`.
//!
//! Files are named after a digest of their content. So a new certificate changes the configuration,
//! and the files of the running configuration stay valid until the new configuration is loaded.

use super::file::{self, digest};
use super::model::{Claim, Model, wildcard_of};
use super::secrets::{self, Certificate, Secrets};
use super::warnings::Warnings;
use crate::source::{Scheduler, ServedCertificate};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tepui_apps::ACME_SECRET_PREFIX;
use tepui_apps::balancer_labels::is_word;
use tepui_spawn::SpawnBoxed;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The file in which [`Certificates::served`] is saved, so that it survives a restart.
const SERVED: &str = "served.json";
/// How often the certificates are checked again, including those that failed a check. A certificate
/// may have become valid or expired in the meantime, or a failing disk may have recovered.
const RECHECK: Duration = Duration::from_secs(60);
/// How many exact names a line of the `crt-list` excludes from a wildcard. HAProxy limits a line to
/// 64 KiB.
const EXCLUDED_MAX: usize = 200;

/// The last good certificate of a host name.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Served {
    app: String,
    /// The secret that `app` currently names. The served file may still come from a secret that the
    /// app named earlier.
    secret: String,
    file: String,
    /// The start and end of the certificate's validity, in seconds since 1970. Earlier releases
    /// did not store it.
    #[serde(default)]
    validity: Option<(i64, i64)>,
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
    /// When the next certificate that is not valid yet becomes valid, in seconds since 1970.
    next_valid_at: Option<i64>,
    /// The files that the latest configuration needs.
    used: BTreeSet<String>,
    _task: JoinSet<()>,
}

impl Certificates {
    pub fn new(scheduler: Arc<Scheduler>, haproxy: PathBuf, output: &Path) -> Certificates {
        let (wanted, names) = watch::channel(BTreeSet::new());
        let (found, secrets) = watch::channel(Secrets::new());
        let mut task = JoinSet::new();
        task.spawn_boxed(secrets::follow(scheduler, names, found));
        let directory = output.with_added_extension("tls");
        let served = fs::read(directory.join(SERVED)).unwrap_or_default();
        Certificates {
            served: serde_json::from_slice(&served).unwrap_or_default(),
            checked: BTreeMap::new(),
            checked_at: Instant::now(),
            next_valid_at: None,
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
        let has_become_valid = self.next_valid_at.is_some_and(|at| at <= unix_seconds());
        is_old || has_become_valid || self.secrets.has_changed().unwrap_or(false)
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
        // A CA's clock may be slightly ahead, so a new certificate must not wait for `RECHECK`.
        let certificates = secrets.values().filter_map(|one| one.certificate.as_ref());
        let now = unix_seconds();
        let starts = certificates.map(|certificate| certificate.from);
        self.next_valid_at = starts.filter(|from| *from > now).min();
        let mut served = BTreeMap::new();
        let mut problems = BTreeMap::new();
        self.used.clear();
        for claim in owners(&model.claims, &self.served, &mut model.warnings) {
            let Claim { host, secret, .. } = claim;
            let last = self.last_good(claim);
            let newest = self.newest(claim, &secrets).await.unwrap_or_else(|why| {
                let effect = match last {
                    Some(_) => "keeps its last good certificate",
                    None => "is not served with HTTPS",
                };
                let text = format!("{host} {effect}. The secret {secret}: {why}");
                problems.insert((host, secret), text);
                None
            });
            served.extend(newest.or(last).map(|one| (host.clone(), one)));
        }
        for claim in &model.claims {
            if let Some(text) = problems.get(&(&claim.host, &claim.secret)) {
                model.warnings.add(&claim.app, text);
            }
        }
        if let Some(list) = self.store(served).map_err(|error| self.failed(&error))? {
            model.serve_https(ip, list, |claim| self.served_for(claim).is_some());
        }
        Ok(())
    }

    fn served_for(&self, claim: &Claim) -> Option<&Served> {
        let served = self.served.get(&claim.host)?;
        (served.secret == claim.secret).then_some(served)
    }

    /// The certificates that `model` serves, for each app that uses them.
    pub fn report(&self, model: &Model) -> Vec<ServedCertificate> {
        let served = model.claims.iter().filter_map(|claim| {
            let (from, until) = self.served_for(claim)?.validity?;
            Some(ServedCertificate {
                app: claim.app.clone(),
                domain: claim.host.clone(),
                from,
                until,
            })
        });
        Vec::from_iter(BTreeSet::from_iter(served))
    }

    /// The certificate that the claim's host name has had so far, if the claim may keep it.
    fn last_good(&self, claim: &Claim) -> Option<Served> {
        let last = self.served.get(&claim.host)?;
        // An app that takes over the host name must not inherit another app's key.
        let is_own = last.app == claim.app || last.secret == claim.secret;
        (is_own && self.directory.join(&last.file).is_file()).then(|| Served {
            app: claim.app.clone(),
            secret: claim.secret.clone(),
            ..last.clone()
        })
    }

    /// The secret's current value. `None` if it has not been read or issued yet.
    async fn newest(&mut self, claim: &Claim, all: &Secrets) -> Result<Option<Served>, String> {
        let Some(secret) = all.get(&claim.secret) else {
            return Ok(None);
        };
        // The scheduler reports the state of its own orders.
        if secret.is_missing && claim.secret.starts_with(ACME_SECRET_PREFIX) {
            return Ok(None);
        }
        let certificate = secret.certificate.as_ref().ok_or(&secret.problem)?;
        let fix = format!(
            "Store a suitable one with `tepui secret set {}`",
            claim.secret
        );
        fits(certificate, &claim.host, unix_seconds()).map_err(|why| format!("{why}. {fix}"))?;
        let name = format!("{}.pem", digest(certificate.pem.as_bytes()));
        let is_lost =
            |result: &Result<_, _>| result.is_ok() && !self.directory.join(&name).is_file();
        if self.checked.get(&name).is_none_or(is_lost) {
            let result = self.check(&name, &certificate.pem).await;
            self.checked.insert(name.clone(), result);
        }
        self.used.insert(name.clone());
        self.checked[&name].clone()?;
        Ok(Some(Served {
            app: claim.app.clone(),
            secret: claim.secret.clone(),
            file: name,
            validity: Some((certificate.from, certificate.until)),
        }))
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
        let config = self.directory.join("check.cfg");
        file::check(&self.haproxy, &config).await.map_err(|output| {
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
            let mut line = format!("{} {host}", self.directory.join(&one.file).display());
            if host.starts_with("*.") {
                // HAProxy would prefer a wildcard's ECDSA key to an exact name's RSA key.
                let is_covered = |name: &&String| wildcard_of(name).as_ref() == Some(host);
                for name in served.keys().filter(is_covered).take(EXCLUDED_MAX) {
                    line.push_str(" !");
                    line.push_str(name);
                }
            }
            line + "\n"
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
    warnings: &mut Warnings,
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
        let text = format!("{host} is not served with HTTPS");
        let fix = "Remove one of the labels, or name the same secret in both";
        if owner.app == *app || served.get(host).is_some_and(was_served) {
            let why = "another app has that host name with another secret";
            warnings.add(app, &format!("{text}: {why}. {fix}"));
        } else {
            contested.insert(host.as_str());
            warnings.add_conflict(app, &owner.app, |other| {
                format!("{text}: {other} names another secret for it. {fix}")
            });
        }
    }
    owners.retain(|host, _| !contested.contains(host));
    owners.into_values().collect()
}

fn unix_seconds() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    now.as_secs().cast_signed()
}

fn fits(certificate: &Certificate, host: &str, now: i64) -> Result<(), String> {
    let wildcard = wildcard_of(host);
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
