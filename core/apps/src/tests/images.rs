//! Tests the images that the cluster keeps, with agents that fetch at once.

mod copies;
mod pushes;
mod releases;

use super::*;
use crate::images::Readiness;
use alloc::collections::{BTreeMap, BTreeSet};
use tepui_core::access::Rights;
use tepui_core::scheduler::replicated::Replicated;
use tepui_workload::Agent;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

fn blob(number: u32) -> Blob {
    Blob {
        digest: format!("sha256:{number:064x}"),
        bytes: 1 << 20,
    }
}

fn outside(number: u32) -> ImageId {
    ImageId {
        repository: "postgres".into(),
        digest: blob(number).digest,
        login: None,
    }
}

fn pushed(number: u32) -> ImageId {
    ImageId::pushed("tepui.internal/shop/web", &blob(number).digest)
}

fn manifest(number: u32, layers: &[u32], tag: Option<&str>) -> PushedManifest {
    PushedManifest {
        manifest: blob(number),
        tag: tag.map(String::from),
        blobs: layers.iter().copied().map(blob).collect(),
        children: Vec::new(),
    }
}

struct Site {
    bench: Bench,
    /// The blobs on each host. An agent deletes what its list no longer has.
    disks: BTreeMap<String, BTreeSet<String>>,
    lists: BTreeMap<String, BTreeSet<ImageId>>,
    /// The blobs of each image that an agent was told to fetch.
    blobs: BTreeMap<String, Vec<Blob>>,
    /// Calls to these hosts get no result at all.
    down: BTreeSet<String>,
    full: BTreeSet<String>,
    unable: BTreeSet<String>,
    is_registry_down: bool,
    pulls: usize,
    place: BTreeMap<String, Vec<Blob>>,
    is_place_down: bool,
    rights: Rights,
}

impl Site {
    fn new(agents: usize) -> Site {
        Site::with(agents, Config::default())
    }

    fn with(agents: usize, config: Config) -> Site {
        let mut bench = Bench::with(config);
        bench.agents = agents;
        bench.offer();
        Site {
            bench,
            disks: BTreeMap::new(),
            lists: BTreeMap::new(),
            blobs: BTreeMap::new(),
            down: BTreeSet::new(),
            full: BTreeSet::new(),
            unable: BTreeSet::new(),
            is_registry_down: false,
            pulls: 0,
            place: BTreeMap::new(),
            is_place_down: false,
            rights: Rights::all(),
        }
    }

    fn has(&self, host: &str, blob: &Blob) -> bool {
        let disk = self.disks.get(host);
        !self.down.contains(host) && disk.is_some_and(|disk| disk.contains(&blob.digest))
    }

    fn put(&mut self, host: &str, blobs: &[Blob]) {
        let disk = self.disks.entry(host.into()).or_default();
        disk.extend(blobs.iter().map(|blob| blob.digest.clone()));
    }

    fn fetch(&mut self, host: &str, image: &KeptImage) -> CopyReport {
        if let Some(fetch) = &image.fetch {
            (self.blobs).insert(image.id.digest.clone(), fetch.blobs.clone());
        }
        let blobs = self.blobs.get(&image.id.digest).cloned();
        if blobs.is_some_and(|all| all.iter().all(|blob| self.has(host, blob))) {
            return CopyReport::Present;
        }
        let Some(fetch) = &image.fetch else {
            return CopyReport::Missing;
        };
        if self.full.contains(host) {
            return CopyReport::Failed("the disk is full".into());
        }
        let is_near = |blob: &Blob| {
            let mut sources = fetch.sources.iter();
            self.has(host, blob) || sources.any(|one| self.has(&one.hostname, blob))
        };
        if !fetch.blobs.iter().all(is_near) {
            if !fetch.may_use_origin || self.is_registry_down {
                return CopyReport::Failed("no source responds".into());
            }
            self.pulls += 1;
        }
        self.put(host, &fetch.blobs);
        CopyReport::Fetching("1 of 2 layers".into())
    }

    fn keep(&mut self, host: &str, images: &[KeptImage], uploads: &[String]) -> KeepResult {
        if self.unable.contains(host) {
            return KeepResult::Unable;
        }
        let reports = images
            .iter()
            .map(|one| (one.id.clone(), self.fetch(host, one)));
        let reports = BTreeMap::from_iter(reports);
        let blobs = reports.keys().filter_map(|id| self.blobs.get(&id.digest));
        let needed = blobs.flatten().map(|blob| &blob.digest).chain(uploads);
        let needed = BTreeSet::from_iter(needed);
        let disk = self.disks.entry(host.into()).or_default();
        disk.retain(|digest| needed.contains(digest));
        (self.lists).insert(host.into(), reports.keys().cloned().collect());
        KeepResult::Kept {
            images: reports,
            free_bytes: 100 << 30,
        }
    }

    fn work_on_place(&mut self, host: &str, work: ImagePlaceWork) -> Result<(), String> {
        match work {
            _ if self.is_place_down => return Err("the storage does not respond".into()),
            ImagePlaceWork::Save(digest, blobs) => {
                assert!(blobs.iter().all(|blob| self.has(host, blob)));
                self.place.insert(digest, blobs);
            }
            ImagePlaceWork::Restore(digest) => {
                let blobs = self.place.get(&digest).ok_or("no snapshot")?.clone();
                self.put(host, &blobs);
            }
            ImagePlaceWork::Retain(digests) => self.place.retain(|own, _| digests.contains(own)),
        }
        Ok(())
    }

    fn answer(&mut self) {
        for _ in 0..100 {
            for ImageCall { id, agent, work } in core::mem::take(&mut self.bench.image_calls) {
                let host = &agent.hostname;
                let request = match work {
                    _ if self.down.contains(host) => continue,
                    ImageWork::Keep { images, uploads } => ImageRequest::Kept {
                        id,
                        agent_id: agent.id.clone(),
                        result: self.keep(host, &images, &uploads),
                    },
                    ImageWork::Place(work) => ImageRequest::PlaceDone {
                        id,
                        result: self.work_on_place(host, work),
                    },
                };
                self.bench.request(Request::Images(request)).unwrap();
            }
            if self.bench.image_calls.is_empty() {
                let successor = self.bench.successor().lasting_state();
                return assert_eq!(self.bench.services.lasting_state(), successor);
            }
        }
        panic!("the calls do not end");
    }

    fn run(&mut self, duration: Duration) {
        let end = self.bench.now.mono + duration;
        while self.bench.now.mono < end {
            self.answer();
            let next = self.bench.services.deadline().unwrap_or(end).min(end);
            self.bench.wait(next.since(self.bench.now.mono));
        }
        self.answer();
    }

    /// Like [`Self::run`], without the calls in between.
    fn skip(&mut self, duration: Duration) {
        self.run(2 * SECOND);
        self.bench.pause(duration);
        self.run(2 * SECOND);
    }

    fn release(&mut self, id: &ImageId, agents: &[Arc<Agent>]) {
        let blobs = [blob(999), blob(1)];
        self.bench.step(|services, now, step| {
            services.release_image(id, &blobs, agents, now, step);
        });
    }

    fn readiness(&self, id: &ImageId, agents: &[Arc<Agent>]) -> Readiness {
        self.bench.services.images().readiness(id, agents)
    }

    fn agent(&self, number: usize) -> Arc<Agent> {
        let name = format!("agent-{number}");
        let targets = (self.bench.services).upload_targets("a", Some(&name), &Rights::all());
        Arc::clone(&targets.unwrap().agents[0])
    }

    /// The responding hosts that have an image.
    fn hosts(&self, id: &ImageId) -> Vec<String> {
        let has_all = |host: &&String| self.blobs[&id.digest].iter().all(|one| self.has(host, one));
        self.disks.keys().filter(has_all).cloned().collect()
    }

    fn change(&mut self, repository: &str, action: ImageAction) -> Result<(), ImageCause> {
        let repository = repository.into();
        let request = ImageRequest::Change {
            change: ImageChange { repository, action },
            rights: Arc::new(self.rights.clone()),
        };
        match self.bench.request(Request::Images(request)) {
            Ok(_) => Ok(()),
            Err(Error::Image(refusal)) => Err(refusal.cause),
            Err(other) => panic!("{other:?}"),
        }
    }

    fn upload(&mut self, repository: &str, number: u32, host: &str) -> Result<(), ImageCause> {
        let blob = blob(number);
        self.answer();
        self.put(host, core::slice::from_ref(&blob));
        let agent_id = host.into();
        self.change(repository, ImageAction::RecordBlob { blob, agent_id })
    }

    fn push(&mut self, repository: &str, number: u32, layers: &[u32], tag: Option<&str>) {
        for number in layers.iter().chain([&number]) {
            self.upload(repository, *number, "agent-0").unwrap();
        }
        let action = ImageAction::PushManifest(manifest(number, layers, tag));
        self.change(repository, action).unwrap();
        self.run(2 * SECOND);
    }

    /// Defines an app without tasks that follows the tag of an image.
    fn define(&mut self, name: &str) {
        let container = Container {
            kind: ContainerKind::Mesos,
            image: Some(name.into()),
            force_pull: true,
            ..Container::default()
        };
        self.bench.deploy(&App {
            container: Some(container),
            ..app("/shop/web", 0)
        });
    }

    fn listed(&self) -> Vec<ImageView> {
        let services = &self.bench.services;
        services
            .list_images(&PathId::root(), 0..100, &self.rights)
            .0
    }

    fn locate(&self, name: &str, login: Option<&str>) -> Option<String> {
        export::locate_image(&self.bench.entries, name, login).map(|found| found.digest)
    }
}
