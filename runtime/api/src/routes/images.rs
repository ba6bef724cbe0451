//! The handlers that list and remove the cluster's images. They are pushed through [`crate::oci`].

use super::Body;
use crate::answer::{Context, Refusal, Stop};
use crate::oci::PushedName;
use crate::schedulers::images::{
    Image, ImageAction, ImageCause, ImageChange, ImageResult, ListImages,
};
use crate::schedulers::{Api, Call, Connection, Wanted, absolute};
use serde::{Deserialize, Serialize};

/// One page of the cluster's images.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Images {
    pub items: Vec<Image>,
    /// The number of images on all pages.
    pub total: usize,
    /// The `offset` with which to request the next page. `None` on the last page.
    pub next: Option<usize>,
}

/// Names a pushed image.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RemoveImage {
    /// Such as `shop/web:v7` or `tepui.internal/shop/web@sha256:...`.
    pub image: String,
}

impl Body for RemoveImage {
    fn read(text: &str) -> Result<RemoveImage, Refusal> {
        serde_json::from_str(text).map_err(|error| Refusal::of_body(&error, format!("{error}.")))
    }
}

/// The result of a removal.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RemovedImage {
    /// A sentence that says what was removed.
    pub done: String,
}

pub fn list(context: &Context<'_>) -> Result<Images, Stop> {
    let Wanted { offset, limit, .. } = Wanted::of(&context.parameters);
    let group = match context.parameters.get("group").trim_matches('/') {
        "" => String::new(),
        group => absolute(group),
    };
    let question = ListImages {
        group,
        offset,
        limit,
    };
    let mut listed = Connection::to(context, Api::Marathon, "")?.query(&question)?;
    listed.images.truncate(limit);
    let end = offset.saturating_add(listed.images.len());
    Ok(Images {
        next: (end < listed.total && !listed.images.is_empty()).then_some(end),
        total: listed.total,
        items: listed.images,
    })
}

pub fn remove(context: &Context<'_>, request: &RemoveImage) -> Result<RemovedImage, Stop> {
    let name = PushedName::parse(&request.image);
    let name = name.map_err(|invalid| Refusal::Invalid(invalid.to_string()))?;
    let Some(reference) = name.reference else {
        let text = "Name the tag or the digest to remove, as in shop/web:v7.";
        return Err(Refusal::Invalid(text.into()).into());
    };
    let change = ImageChange {
        repository: name.repository,
        action: ImageAction::Remove(reference),
    };
    let mut to = Connection::to(context, Api::Marathon, "")?;
    let [reply] = to.ask([Call::image_change(&change)])?;
    let Err(refusal) = reply.read::<ImageResult<()>>()? else {
        let done = change.done().unwrap_or_default();
        return Ok(RemovedImage { done });
    };
    Err(Stop::from(match refusal.cause {
        ImageCause::Denied => Refusal::Forbidden(refusal.message),
        ImageCause::InvalidName => Refusal::Invalid(refusal.message),
        ImageCause::UnknownRepository | ImageCause::UnknownManifest => {
            Refusal::NotFound(refusal.message, String::new())
        }
        _ => Refusal::Rejected(refusal.message),
    }))
}
