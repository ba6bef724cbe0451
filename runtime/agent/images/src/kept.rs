//! The images that this agent keeps for each scheduler, and the fetches of those that it lacks.

use crate::credentials::Credentials;
use crate::digest::Digest;
use crate::error::{Error, failure};
use crate::images::Agent;
use crate::pull::{Copied, CopyJob, Progress, Sources};
use crate::reference::Reference;
use crate::store::{Caller, Records, Store, blob_key};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::access::CLUSTER_REGISTRY;
use tepui_process::http::images::{
    Cause, Details, Failure, ImageState, KEPT_MAX, Keep, Kept, KeptImage,
};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::AbortHandle;

/// How many images are fetched at a time for tasks, and how many only as copies.
const FETCHES_MAX: usize = 4;
const SCHEDULERS_MAX: usize = 32;
/// How long a response waits for a fetch to end.
const WAIT: Duration = Duration::from_secs(1);
/// After this time an older list is accepted, because a restored cluster has lower terms.
const ORDER_AGE_MAX: Duration = Duration::from_secs(60);

/// What the agent keeps for one scheduler, as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListRecord {
    scheduler: String,
    images: BTreeMap<String, Entry>,
    /// The keys of single blobs.
    uploads: BTreeSet<Digest>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    /// The full name, with the digest.
    name: String,
    login: Option<String>,
    /// The keys of the blobs that it is known to have.
    blobs: BTreeSet<Digest>,
    should_unpack: bool,
    /// Whether a fetch has succeeded, so that `blobs` has them all.
    was_fetched: bool,
    /// See [`Copied::is_foreign`].
    is_foreign: bool,
}

/// A fetch in the background. Dropping it cancels the fetch.
struct Fetch {
    name: String,
    login: Option<String>,
    progress: watch::Receiver<Progress>,
    outcome: oneshot::Receiver<Result<Copied, Error>>,
    task: AbortHandle,
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Default)]
struct List {
    record: ListRecord,
    /// Whether the last write of `record` has failed.
    is_unsaved: bool,
    /// The term and the serial of the latest request, and its time.
    latest: Option<((u64, u64), Instant)>,
    fetches: BTreeMap<String, Fetch>,
}

/// An image of a request, with its name parsed.
struct Wanted {
    image: KeptImage,
    reference: Result<Reference, String>,
}

struct Request {
    scheduler: String,
    order: (u64, u64),
    images: Vec<Wanted>,
    uploads: BTreeSet<Digest>,
}

/// The lists of all schedulers.
pub(crate) struct Keeper {
    agent: Arc<Agent>,
    records: Records,
    lists: Mutex<BTreeMap<String, List>>,
    /// Changes whenever a fetch ends.
    ended: watch::Sender<()>,
    /// Separate, so that a release does not wait for the copies of old ones.
    for_tasks: Semaphore,
    for_copies: Semaphore,
}

impl Keeper {
    pub(crate) fn open(agent: &Arc<Agent>) -> Result<Keeper, Error> {
        let records = Records::new(agent.options.directory.join("lists"));
        let stored = records.load::<ListRecord>();
        let mut lists = BTreeMap::new();
        for (record, _) in stored.map_err(Error::storage("read the lists of images"))? {
            let list: &mut List = lists.entry(record.scheduler.clone()).or_default();
            list.record = record;
        }
        protect(&agent.store, &lists);
        Ok(Keeper {
            agent: Arc::clone(agent),
            records,
            lists: Mutex::new(lists),
            ended: watch::Sender::new(()),
            for_tasks: Semaphore::new(FETCHES_MAX),
            for_copies: Semaphore::new(FETCHES_MAX),
        })
    }

    pub(crate) async fn keep(
        self: &Arc<Keeper>,
        list: Keep,
        parse: &(dyn Fn(&str) -> Result<Reference, String> + Sync),
    ) -> Result<Kept, Failure> {
        if list.images.len().max(list.uploads.len()) > KEPT_MAX {
            let why = format!("a list has at most {KEPT_MAX} images, and as many uploads");
            return Err(failure(Cause::BadRequest, why));
        }
        let mut uploads = BTreeSet::new();
        for digest in &list.uploads {
            uploads.insert(blob_key(CLUSTER_REGISTRY, &digest.parse()?));
        }
        let wanted = |image: KeptImage| Wanted {
            reference: parse(&image.name),
            image,
        };
        let request = Arc::new(Request {
            scheduler: list.scheduler,
            order: (list.term, list.serial),
            images: list.images.into_iter().map(wanted).collect(),
            uploads,
        });
        let apply = async || {
            let (keeper, request) = (Arc::clone(self), Arc::clone(&request));
            let applied = tepui_spawn::spawn_blocking(move || keeper.apply(&request)).await;
            applied.map_err(Error::storage("store the list of images"))?
        };
        let mut ended = self.ended.subscribe();
        let (kept, has_news) = apply().await?;
        let is_fetching = |state: &ImageState| matches!(state, ImageState::Fetching(_));
        if has_news || !kept.images.values().any(is_fetching) {
            return Ok(kept);
        }
        let _ = tokio::time::timeout(WAIT, ended.changed()).await;
        Ok(apply().await?.0)
    }

    /// Stores the list, and starts the fetches. Also returns whether the response reports the end
    /// of a fetch.
    fn apply(self: &Arc<Keeper>, request: &Request) -> Result<(Kept, bool), Failure> {
        let mut lists = self.lists.lock();
        if lists.len() >= SCHEDULERS_MAX && !lists.contains_key(&request.scheduler) {
            let why = format!("an agent keeps images for at most {SCHEDULERS_MAX} schedulers");
            return Err(failure(Cause::Busy, why));
        }
        let list = lists.entry(request.scheduler.clone()).or_default();
        if let Some((latest, at)) = list.latest
            && request.order < latest
            && at.elapsed() < ORDER_AGE_MAX
        {
            return Err(failure(Cause::Outdated, "the agent has a later list"));
        }
        list.latest = Some((request.order, Instant::now()));
        let mut record = ListRecord {
            scheduler: request.scheduler.clone(),
            images: BTreeMap::new(),
            uploads: request.uploads.clone(),
        };
        let mut states = BTreeMap::new();
        let mut copies = Vec::new();
        let mut has_news = false;
        for wanted in &request.images {
            let key = &wanted.image.key;
            let state = Keeper::entry(wanted, &list.record).and_then(|entry| {
                let entry = record.images.entry(key.clone()).or_insert(entry);
                if let Some(outcome) = collect(&mut list.fetches, key, entry) {
                    has_news = true;
                    let copied = outcome?;
                    entry.blobs.extend(&copied.keys);
                    entry.was_fetched = true;
                    entry.is_foreign = copied.is_foreign;
                    copies.push(copied);
                }
                self.advance(&wanted.image, entry, &mut list.fetches)
            });
            states.insert(key.clone(), state.unwrap_or_else(ImageState::Failed));
        }
        list.fetches
            .retain(|key, _| record.images.contains_key(key));
        if record != list.record || list.is_unsaved {
            let written = self.records.write(&request.scheduler, &record);
            // Apply the list in any case, because a shorter one may be what frees a full disk.
            list.is_unsaved = written.is_err();
            list.record = record;
            protect(&self.agent.store, &lists);
            written.map_err(Error::storage("store the list of images"))?;
        }
        let kept = Kept {
            images: states,
            free_bytes: self.agent.store.free_bytes()?,
        };
        Ok((kept, has_news))
    }

    /// The entry for an image of a new list, with what the previous list knows about it.
    fn entry(wanted: &Wanted, previous: &ListRecord) -> Result<Entry, Failure> {
        let Wanted { image, reference } = wanted;
        let reference = reference.as_ref();
        let reference = reference.map_err(|why| failure(Cause::Invalid, why))?;
        let Some(digest) = reference.digest() else {
            let why = format!("the name {reference} has no digest");
            return Err(failure(Cause::BadRequest, why));
        };
        let name = reference.pinned(digest).to_string();
        let mut entry = match previous.images.get(&image.key) {
            Some(known) if known.name == name && known.login == image.login => known.clone(),
            _ => Entry {
                name,
                login: image.login.clone(),
                blobs: BTreeSet::from([blob_key(reference.host(), &digest)]),
                ..Entry::default()
            },
        };
        if let Some(details) = &image.details {
            entry.should_unpack = details.should_unpack;
            // An invalid digest fails the fetch, and must not cost the image its other blobs.
            let digests = details.blobs.iter().flat_map(|blob| blob.digest.parse());
            let keys = digests.map(|digest| blob_key(reference.host(), &digest));
            entry.blobs.extend(keys);
        }
        Ok(entry)
    }

    /// The state of an image. Starts its fetch if that is necessary and possible.
    fn advance(
        self: &Arc<Keeper>,
        image: &KeptImage,
        entry: &Entry,
        fetches: &mut BTreeMap<String, Fetch>,
    ) -> Result<ImageState, Failure> {
        if !fetches.contains_key(&image.key) {
            let store = &self.agent.store;
            let reference: Reference = entry.name.parse()?;
            let caller = store.caller_with(&reference, entry.login.as_deref());
            let must_unpack = entry.should_unpack && !entry.is_foreign;
            if entry.was_fetched
                && (!must_unpack || store.permitted(&entry.name, &caller).is_some())
                && entry
                    .blobs
                    .iter()
                    .all(|key| store.blob_bytes(key).is_some())
            {
                return Ok(ImageState::Present);
            }
            let Some(details) = &image.details else {
                return Ok(ImageState::Missing);
            };
            let job = self.job(&reference, entry, details, caller)?;
            fetches.insert(image.key.clone(), self.start(job, entry));
        }
        let progress = fetches[&image.key].progress.borrow();
        Ok(ImageState::Fetching(match progress.layers.is_empty() {
            true => String::from("waiting for the manifest"),
            false => progress.to_string(),
        }))
    }

    fn job(
        &self,
        reference: &Reference,
        entry: &Entry,
        details: &Details,
        caller: Caller,
    ) -> Result<CopyJob, Failure> {
        let mut sources = Sources::new(&self.agent, reference, &details.sources);
        if let Some(login) = &details.credentials {
            if entry.login.is_none() {
                let why = "credentials need the name of their secret, or any task gets the image";
                return Err(failure(Cause::BadRequest, why));
            }
            sources.credentials = Some(Credentials::parse(login.config.as_bytes())?);
        }
        sources.keeps_blobs = true;
        sources.may_use_origin = details.may_use_origin;
        // The registry must permit the first copy, even if this agent has the same image for
        // another secret.
        sources.is_permitted = reference.is_pushed()
            || entry.was_fetched
            || !details.sources.is_empty()
            || !details.may_use_origin;
        let mut blobs = Vec::new();
        for blob in &details.blobs {
            blobs.push((blob.digest.parse()?, blob.bytes));
        }
        Ok(CopyJob {
            sources,
            digest: reference.digest().expect("each entry has a digest"),
            blobs,
            unpack_for: details.should_unpack.then_some(caller),
        })
    }

    fn start(self: &Arc<Keeper>, job: CopyJob, entry: &Entry) -> Fetch {
        let (reporter, progress) = watch::channel(Progress::default());
        let (sender, outcome) = oneshot::channel();
        let keeper = Arc::clone(self);
        let name = entry.name.clone();
        let task = tepui_spawn::spawn(async move {
            let _turn = match job.unpack_for {
                Some(_) => keeper.for_tasks.acquire().await,
                None => keeper.for_copies.acquire().await,
            };
            let copied = job.run(reporter).await;
            match &copied {
                Ok(_) => tracing::info!("keeps a copy of {name}"),
                Err(error) => tracing::warn!("cannot copy {name}: {error}"),
            }
            let _ = sender.send(copied);
            keeper.ended.send_replace(());
        });
        Fetch {
            name: entry.name.clone(),
            login: entry.login.clone(),
            progress,
            outcome,
            task: task.abort_handle(),
        }
    }
}

/// Removes the fetch of `key` if it has ended, and returns its outcome.
fn collect(
    fetches: &mut BTreeMap<String, Fetch>,
    key: &str,
    entry: &Entry,
) -> Option<Result<Copied, Error>> {
    let fetch = fetches.get_mut(key)?;
    let outcome = match fetch.outcome.try_recv() {
        // The key now means another image.
        _ if fetch.name != entry.name || fetch.login != entry.login => None,
        Ok(outcome) => Some(outcome),
        Err(oneshot::error::TryRecvError::Empty) => return None,
        Err(closed) => Some(Err(Error::storage("copy the image")(closed))),
    };
    fetches.remove(key);
    outcome
}

/// Tells the store what the lists need.
fn protect(store: &Store, lists: &BTreeMap<String, List>) {
    let mut blobs = BTreeSet::new();
    let mut images = BTreeSet::new();
    for record in lists.values().map(|list| &list.record) {
        blobs.extend(&record.uploads);
        for entry in record.images.values() {
            blobs.extend(&entry.blobs);
            let reference = entry.name.parse::<Reference>();
            images.extend(reference.ok().and_then(|reference| reference.digest()));
        }
    }
    store.set_listed(blobs, images);
}
