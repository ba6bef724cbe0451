//! Pushes an image to the cluster, in the steps that a master takes.

use crate::site::Context;
use crate::site::hosts::Hosts;
use crate::site::hosts::registry::blob;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    ImageAction, ImageChange, ImageRequest, PushedManifest, Reference, Request, Services,
};
use tepui_core::access::{ImageName, Rights};

/// After this time, the user starts the push again.
const TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Debug)]
pub(super) struct Push {
    pub name: String,
    pub digest: String,
    /// When the last upload times out.
    deadline: Duration,
    is_manifest_sent: bool,
}

impl Push {
    pub fn new(name: String, digest: String) -> Push {
        Push {
            name,
            digest,
            deadline: Duration::ZERO,
            is_manifest_sent: false,
        }
    }

    /// The name in the OCI API.
    fn repository(&self) -> String {
        let path = ImageName::of(&self.name).cluster_path();
        path.expect("it is a pushed image")[1..].into()
    }

    fn tag(&self) -> String {
        ImageName::of(&self.name).tag.expect("it has one").into()
    }

    pub fn is_done(&self, leader: &Services) -> bool {
        let tag = Reference::Tag(self.tag());
        let found = leader.find_manifest(&self.repository(), &tag, &Rights::all());
        found.is_ok_and(|found| found.blob.digest == self.digest)
    }

    /// The next request. `None` while the push waits.
    pub fn advance(
        &mut self,
        cx: &Context<'_>,
        leader: &Services,
        hosts: &mut Hosts,
    ) -> Option<Request> {
        let rights = Arc::new(Rights::all());
        let repository = self.repository();
        let copies = leader.image_copies(&repository, &self.digest, &rights);
        let is_known = leader.find_blob(&repository, &self.digest, &rights).is_ok();
        let mut manifest = PushedManifest {
            manifest: blob(&self.digest),
            tag: None,
            blobs: Vec::new(),
            children: Vec::new(),
        };
        let action = match copies {
            _ if !is_known || self.deadline <= cx.now() => {
                let targets = leader.upload_targets(&repository, None, &rights);
                let agents = targets.map(|one| one.agents).unwrap_or_default();
                let Some(agent) = hosts.upload_image(cx, &agents, &self.digest) else {
                    return Some(super::listing(super::agents_in_use(cx)));
                };
                self.deadline = cx.now() + TIMEOUT;
                self.is_manifest_sent = false;
                ImageAction::RecordBlob {
                    blob: manifest.manifest,
                    agent_id: agent.id.to_string(),
                }
            }
            Ok(copies) if self.is_manifest_sent => {
                if copies.hosts.len() < copies.wanted {
                    return None;
                }
                manifest.tag = Some(self.tag());
                ImageAction::PushManifest(manifest)
            }
            _ => {
                self.is_manifest_sent = true;
                ImageAction::PushManifest(manifest)
            }
        };
        let change = ImageChange { repository, action };
        Some(Request::Images(ImageRequest::Change { change, rights }))
    }
}
