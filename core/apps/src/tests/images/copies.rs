//! Tests where the copies of images go, and when a release may use them.

use super::*;
use tepui_core::scheduler::replicated::RESCUED;
use tepui_core::wire;

#[test]
fn one_host_pulls_an_image_and_three_keep_it_until_nothing_needs_it() {
    let mut site = Site::new(5);
    site.run(MINUTE);
    assert!(site.lists.is_empty());
    let (id, agents) = (outside(1), [site.agent(4)]);
    site.release(&id, &agents);
    assert!(matches!(
        site.readiness(&id, &agents),
        Readiness::Waiting(_)
    ));
    site.run(SECOND);
    assert_eq!(site.readiness(&id, &agents), Readiness::Ready);
    assert_eq!((site.pulls, site.hosts(&id).len()), (1, 3));
    assert!(site.hosts(&id).contains(&"agent-4".into()));
    assert_eq!(
        site.locate(&id.name(), Some("any")),
        Some(id.digest.clone())
    );
    assert_eq!(site.locate("postgres:17", None), None);

    stored::decode_again(&mut site.bench);
    site.bench.fail_over();
    site.is_registry_down = true;
    site.release(&id, &agents);
    site.run(SECOND);
    assert_eq!(site.readiness(&id, &agents), Readiness::Ready);
    site.skip(50 * MINUTE);
    assert_eq!((site.pulls, site.hosts(&id).len()), (1, 3));
    site.skip(2 * HOUR);
    assert_eq!(site.hosts(&id), [""; 0]);
    assert_eq!(site.bench.services.images().deadline(), None);
    assert!(
        !site
            .bench
            .entries
            .keys()
            .any(|key| key.starts_with("image"))
    );
}

#[test]
fn an_image_with_a_login_is_located_only_with_that_login() {
    let mut site = Site::new(1);
    let login = Some("shop/pull".into());
    let id = ImageId {
        login,
        ..outside(1)
    };
    site.release(&id, &[]);
    assert!(site.locate(&id.name(), Some("shop/pull")).is_some());
    assert_eq!(site.locate(&id.name(), Some("blog/pull")), None);
    assert_eq!(site.locate(&format!("{} shop/pull", id.name()), None), None);
}

#[test]
fn a_lost_copy_is_replaced_from_other_hosts_and_dropped_when_its_host_returns() {
    let mut site = Site::new(5);
    site.push("shop/web", 1, &[2], Some("v1"));
    let id = pushed(1);
    site.down.insert("agent-0".into());
    site.run(40 * SECOND);
    assert_eq!(site.hosts(&id).len(), 2);
    site.run(MINUTE);
    assert_eq!(site.hosts(&id).len(), 3);
    site.down.clear();
    site.run(30 * SECOND);
    assert_eq!(site.hosts(&id).len(), 3);
    assert!(site.lists["agent-0"].is_empty());

    let damaged = site.hosts(&id).remove(0);
    site.disks.remove(&damaged);
    site.run(20 * SECOND);
    assert_eq!(site.hosts(&id).len(), 3);
}

#[test]
fn a_small_cluster_needs_fewer_copies_and_fills_the_hosts_that_join() {
    let mut site = Site::new(2);
    site.unable.insert("agent-1".into());
    let (id, agents) = (outside(1), [site.agent(0), site.agent(1)]);
    site.release(&id, &agents);
    site.run(2 * SECOND);
    assert_eq!(site.readiness(&id, &agents), Readiness::Ready);
    assert!(site.bench.services.images().wants_offers());
    site.bench.agents = 4;
    site.bench.offer();
    site.run(SECOND);
    assert_eq!(site.hosts(&id), ["agent-0", "agent-2", "agent-3"]);
    assert!(!site.bench.services.images().wants_offers());
}

#[test]
fn hosts_that_do_not_respond_delay_a_release_for_seconds() {
    let mut site = Site::new(4);
    site.down.extend(["agent-0".into(), "agent-1".into()]);
    let (id, agents) = (outside(1), [site.agent(0), site.agent(1)]);
    site.release(&id, &agents);
    site.run(10 * SECOND);
    assert_eq!(site.readiness(&id, &agents), Readiness::Ready);
    assert_eq!(site.hosts(&id), ["agent-2", "agent-3"]);
}

#[test]
fn a_full_disk_fails_only_a_release_that_needs_the_host() {
    let mut site = Site::new(4);
    site.full.insert("agent-0".into());
    let (id, agents) = (outside(1), [site.agent(0)]);
    site.release(&id, &agents);
    site.run(5 * SECOND);
    let why = "agent-0 cannot fetch it: the disk is full";
    assert_eq!(site.readiness(&id, &agents), Readiness::Failed(why.into()));
    assert_eq!(site.readiness(&id, &[]), Readiness::Ready);
    assert_eq!(site.hosts(&id).len(), 3);
    site.full.clear();
    site.release(&id, &agents);
    site.run(SECOND);
    assert_eq!(site.readiness(&id, &agents), Readiness::Ready);
    assert_eq!(site.hosts(&id).len(), 3);
}

#[test]
fn a_failing_registry_fails_a_release_after_a_few_hosts() {
    let mut site = Site::new(20);
    site.is_registry_down = true;
    let id = outside(1);
    site.release(&id, &[]);
    site.run(10 * SECOND);
    assert!(matches!(site.readiness(&id, &[]), Readiness::Failed(_)));
    assert_eq!(site.lists.len(), 6);
    site.is_registry_down = false;
    site.run(MINUTE);
    assert_eq!((site.pulls, site.hosts(&id).len()), (1, 3));
}

impl Site {
    fn ask_place(&mut self, request: PlaceRequest) {
        let request = Request::Backups(BackupRequest::Place(request));
        self.bench.request(request).unwrap();
    }

    /// Returns whether a save of the cluster's state was due.
    fn save_state(&mut self) -> bool {
        let polled = self.bench.request(Request::Backups(BackupRequest::Poll));
        let Ok(Reply::BackupJobs(jobs)) = polled else {
            panic!("{polled:?}");
        };
        for job in jobs {
            if let BackupJob::Place(PlaceJob::SaveState { serial, .. }) = job {
                let result = Ok(Vec::new());
                self.ask_place(PlaceRequest::StateSaved { serial, result });
                return true;
            }
        }
        false
    }

    /// Restores the scheduler's entries onto three new hosts.
    fn restore(&mut self) {
        let now = wire::encode(&self.bench.now.wall);
        self.bench.entries.insert(RESCUED.into(), now.into());
        self.bench.fail_over();
        let url = "/mnt/copy".into();
        let begin = RecoveryRequest::Begin { url, hosts: 3 };
        self.bench.request(Request::Recovery(begin)).unwrap();
        (self.bench.first_agent, self.bench.agents) = (3, 6);
        self.bench.offer();
    }
}

#[test]
fn pushed_images_return_from_the_place_after_the_loss_of_all_hosts() {
    let mut site = Site::new(3);
    site.ask_place(PlaceRequest::Set(Some("/mnt/place".into())));
    site.is_place_down = true;
    site.push("shop/web", 1, &[2], Some("v1"));
    site.define("tepui.internal/shop/web:v1");
    site.release(&outside(7), &[]);
    site.run(MINUTE);
    assert!(site.save_state());
    let warnings = site.bench.services.image_warnings();
    assert!(warnings[0].text.contains("the storage does not respond"));
    site.is_place_down = false;
    site.run(2 * MINUTE);
    assert_eq!(Vec::from_iter(site.place.keys()), [&blob(1).digest]);
    assert!(site.save_state() && site.bench.services.image_warnings().is_empty());

    site.down = site.disks.keys().cloned().collect();
    site.restore();
    site.run(3 * SECOND);
    assert_eq!(site.hosts(&pushed(1)), ["agent-3", "agent-4", "agent-5"]);
    assert_eq!(site.hosts(&outside(7)).len(), 3);

    site.disks.clear();
    site.place.clear();
    site.run(MINUTE);
    assert!(site.bench.services.image_warnings()[0].is_critical);
}

#[test]
fn tasks_wait_until_their_image_is_back_from_the_place() {
    let mut site = Site::new(3);
    site.ask_place(PlaceRequest::Set(Some("/mnt/place".into())));
    site.push("shop/web", 1, &[], Some("v1"));
    site.run(MINUTE);
    site.down = site.disks.keys().cloned().collect();
    site.restore();
    let container = Container {
        kind: ContainerKind::Mesos,
        image: Some("tepui.internal/shop/web:v1".into()),
        ..Container::default()
    };
    let web = App {
        container: Some(container),
        ..app("/shop/web", 1)
    };
    site.bench.change(put(&web));
    let tasks = |site: &mut Site| {
        site.bench.offer();
        site.bench.services.app(&web.id).unwrap().tasks.len()
    };
    assert_eq!(tasks(&mut site), 0);
    let why = site.bench.services.why(site.bench.now, &web.id).unwrap();
    assert!(why.contains("being restored"), "{why}");
    site.run(3 * SECOND);
    assert_eq!(tasks(&mut site), 1);
}

#[test]
fn the_place_loses_a_removed_image_only_while_it_is_this_clusters() {
    let mut site = Site::new(1);
    site.ask_place(PlaceRequest::Set(Some("/mnt/place".into())));
    site.push("shop/web", 1, &[], Some("v1"));
    site.push("shop/web", 2, &[], Some("v2"));
    let removal = ImageAction::Remove(Reference::Digest(blob(1).digest));
    site.change("shop/web", removal).unwrap();
    site.skip(2 * HOUR);
    assert_eq!(site.place.len(), 2);
    assert!(site.save_state());
    site.run(MINUTE);
    assert_eq!(Vec::from_iter(site.place.keys()), [&blob(2).digest]);
}

#[test]
fn a_trial_cluster_calls_no_host_of_the_real_one_and_only_reads_the_place() {
    let mut site = Site::new(3);
    site.ask_place(PlaceRequest::Set(Some("/mnt/place".into())));
    site.push("shop/web", 1, &[2], Some("v1"));
    site.upload("shop/web", 3, "agent-0").unwrap();
    site.answer();
    site.lists.clear();
    site.bench.config.is_trial = true;
    site.restore();
    site.run(MINUTE);
    assert_eq!(
        Vec::from_iter(site.lists.keys()),
        ["agent-3", "agent-4", "agent-5"]
    );
    assert_eq!(site.hosts(&pushed(1)).len(), 6);
    site.upload("shop/web", 4, "agent-3").unwrap();
    let action = ImageAction::PushManifest(manifest(4, &[2], None));
    site.change("shop/web", action).unwrap();
    site.run(MINUTE);
    assert_eq!(site.place.len(), 1);
}
