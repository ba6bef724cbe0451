//! The permissions that a caller can lack.

use crate::definition::PathId;
use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, LaunchDenied, Object};

/// What a caller may not do. `Display` completes the sentence "NAME may not".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Denial {
    /// To kill the tasks of this app.
    Kill(PathId),
    /// To change this app.
    Update(PathId),
    /// To change all apps of this group.
    UpdateGroup(PathId),
    /// To manage the data of this app or named volume.
    ManageData(PathId),
    /// To change a deployment with this app, which the caller may not see. Only the audit log may
    /// name it.
    Hidden(PathId),
    /// To define or mount the named volume with this full name.
    Volume(String),
    /// See [`super::Affected::Data`].
    Data(PathId, String),
    /// See [`super::Affected::Roles`].
    Roles,
    /// To let load balancers serve the certificate in this secret for this app.
    Secret(PathId, String),
    /// To choose, in this app, the certificate of a host name that another team's app serves.
    Certificate(PathId, String),
    /// To make a [`super::SetupChange`].
    Setup,
}

impl PathId {
    /// The name that a permission's pattern must match for an app or a named volume. A volume needs
    /// the permission on all apps of its group, because any of them may mount it.
    #[must_use]
    pub fn guarded_name(&self) -> Cow<'_, str> {
        if self.is_named_volume()
            && let Some(group) = self.group()
        {
            return group.guarded_members().into();
        }
        self.as_str().into()
    }

    /// The name that a permission's pattern must match to cover everything in a group.
    #[must_use]
    pub fn guarded_members(&self) -> String {
        format!("{}/%", self.as_str().trim_end_matches('/'))
    }
}

impl Denial {
    /// The refused action, for the audit log.
    #[must_use]
    pub const fn action(&self) -> Action {
        match self {
            Denial::Kill(_) => Action::KillTasks,
            Denial::ManageData(_) | Denial::Data(..) => Action::ManageData,
            Denial::Secret(..) => Action::RunTasks,
            Denial::Setup => Action::Administer,
            Denial::Update(_)
            | Denial::UpdateGroup(_)
            | Denial::Hidden(_)
            | Denial::Volume(_)
            | Denial::Roles
            | Denial::Certificate(..) => Action::UpdateApps,
        }
    }

    /// The name of that action's object, for [`Object::app`].
    #[must_use]
    pub fn object(&self) -> Cow<'_, str> {
        match self {
            Denial::Kill(id)
            | Denial::Update(id)
            | Denial::ManageData(id)
            | Denial::Hidden(id)
            | Denial::Data(id, _)
            | Denial::Secret(id, _)
            | Denial::Certificate(id, _) => id.guarded_name(),
            Denial::UpdateGroup(id) => id.guarded_members().into(),
            Denial::Volume(name) => name.into(),
            Denial::Roles | Denial::Setup => "/".into(),
        }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.object();
        let object = Object::app(&name);
        match self {
            Denial::Kill(_)
            | Denial::Update(_)
            | Denial::UpdateGroup(_)
            | Denial::ManageData(_) => {
                let action = self.action().name();
                let verb = self.action().verbs()[0].name();
                write!(
                    f,
                    "{action} on {object}: that needs the verb '{verb}' there"
                )
            }
            Denial::Hidden(_) => {
                f.write_str("change a deployment that includes another team's app")
            }
            Denial::Volume(name) => write!(
                f,
                "define or mount the volume {name}: that needs the permission to deploy all apps \
                 of its group"
            ),
            Denial::Data(id, effect) => write!(
                f,
                "make this change, because it would {effect} of {}: that needs the verb 'run' \
                 there",
                id.shown()
            ),
            Denial::Setup => f.write_str("change the cluster's setup: that needs an administrator"),
            Denial::Roles => {
                f.write_str("choose roles: that needs the permission to change all apps")
            }
            Denial::Secret(_, secret) => {
                write!(f, "{} in {object}", LaunchDenied::Secret(secret.clone()))
            }
            Denial::Certificate(_, host) => write!(
                f,
                "choose the certificate of {host}, which another team's app serves"
            ),
        }
    }
}
