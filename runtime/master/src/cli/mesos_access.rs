//! Mesos' flags `--credentials` and `--acls`. A master stores their principals when it first leads.

use crate::http::leader::{Leader, LeaderView};
use crate::security::{AccessManager, setting};
use clap::Args;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Access, Change, Mode, Rights};
use tepui_process::cli::mesos_files::MesosFiles;
use tepui_process::cli::{Failure, security};
use tepui_security::api::SetPrincipal;
use tepui_security::token::is_password;

const FIX: &str = "this cluster is insecure, so every client may do everything. Secure it first: \
    see `tepui security --help`, or `tepui init` for a new one";

/// The delay before the master tries again to store the principals that it imports from Mesos'
/// credentials file.
const RETRY: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Args)]
pub(crate) struct MesosAccess {
    /// In a secure cluster: Mesos' file of principals and their secrets, which is read at startup.
    /// A previously imported principal that is no longer in the file loses its secret [env:
    /// TEPUI_CREDENTIALS].
    #[arg(long, value_name = "PATH")]
    credentials: Option<String>,
    /// In a secure cluster: Mesos' ACLs for these principals [env: TEPUI_ACLS].
    #[arg(long, value_name = "PATH|JSON")]
    acls: Option<String>,
}

impl MesosAccess {
    /// Reads the credentials and ACL files. Call this after the host's identity has been installed.
    pub(super) fn read(&self) -> Result<Option<MesosFiles>, Failure> {
        let given = |flag: &Option<String>, name: &str| {
            let set = |prefix| std::env::var(format!("{prefix}_{name}")).ok();
            let value = flag
                .clone()
                .or_else(|| set("TEPUI"))
                .or_else(|| set("MESOS"));
            value.filter(|value| !value.is_empty())
        };
        let credentials = given(&self.credentials, "CREDENTIALS");
        let acls = given(&self.acls, "ACLS");
        if credentials.is_none() && acls.is_none() {
            return Ok(None);
        }
        if security::mode() != Mode::Open {
            let files = MesosFiles::read(credentials.as_deref(), acls.as_deref());
            return files.map(Some).map_err(Failure::usage);
        }
        if self.credentials.is_some() || self.acls.is_some() {
            let text = format!("--credentials and --acls would have no effect: {FIX}");
            return Err(Failure::usage(text));
        }
        // Only warn instead of failing, because earlier releases could be started with these
        // environment variables set.
        tracing::warn!("the variables for --credentials and --acls have no effect: {FIX}");
        Ok(None)
    }
}

/// Stores the principals from the Mesos credentials and ACL files in the cluster's access state.
/// Returns once all of them are stored.
pub(super) async fn store(files: Option<Arc<MesosFiles>>, manager: AccessManager, leader: Leader) {
    let Some(files) = files else {
        return;
    };
    let mut leads = leader.subscribe();
    let mut stored = manager.subscribe();
    let mut is_reported = false;
    loop {
        // Neither wait can fail, because `leader` and `manager` own the senders. Wait for the mode
        // too, because a new cluster counts as insecure until its initial state is stored.
        let _ = stored.wait_for(|access| access.mode != Mode::Open).await;
        let _ = leads.wait_for(|view| *view == LeaderView::ThisMaster).await;
        let principals = manager.access().principals;
        let known = principals
            .iter()
            .map(|(name, one)| (name.clone(), one.rights.clone()));
        let imported = files.import(&known.collect());
        if !std::mem::replace(&mut is_reported, true) {
            (imported.notes.iter()).for_each(|note| tracing::warn!("{note}"));
        }
        let mut is_complete = true;
        // Store each principal separately, so that one invalid name does not block the updates of
        // all others.
        for (name, rights) in imported.rights {
            let files = Arc::clone(&files);
            let access = manager.access();
            let own = name.clone();
            let hashing =
                tepui_spawn::spawn_blocking(move || changes(&files, &access, own, rights));
            let Ok(changes) = hashing.await else { return };
            if let Err(why) = manager.change(changes).await {
                tracing::error!("cannot store the principal {name:?} of Mesos' files: {why}");
                is_complete = false;
            }
        }
        if is_complete {
            return tracing::info!("the principals of --credentials and --acls are stored");
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// The changes for one principal. There are none if the files are unchanged, so that a restart does
/// not log users out.
fn changes(files: &MesosFiles, access: &Access, name: String, rights: Rights) -> Vec<Change> {
    let previous = access.principals.get(&name);
    let hash = previous.and_then(|previous| previous.password.as_ref());
    let password = match (files.secret(&name), hash) {
        (Some(secret), Some(hash)) if is_password(secret, hash) => None,
        (Some(secret), _) => Some(secret.to_owned()),
        // As in Mesos, removing a principal from the credentials file and restarting the master
        // revokes the principal's access.
        (None, Some(_)) if files.lacks(&name) => Some(String::new()),
        (None, _) => None,
    };
    if password.is_none() && previous.is_some_and(|previous| previous.rights == rights) {
        return Vec::new();
    }
    let new = SetPrincipal {
        name,
        rights,
        password,
    };
    setting(access, new)
}
