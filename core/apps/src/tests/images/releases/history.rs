//! Tests rollbacks, the jobs of releases, and how long releases and their images are kept.

use super::*;
use tepui_core::message::handover::JobHandover;
use tepui_core::wire;

impl Shop {
    fn target(&self) -> Option<u32> {
        Some(self.services().rollback_target(&path("/shop"))?.number)
    }

    fn handover(&self) -> Option<JobHandover> {
        let stored = self.site.bench.entries.get("handover:/shop")?;
        Some(wire::decode(stored).unwrap())
    }

    /// Those of the images 1 to 5 that the cluster keeps after a few hours.
    fn lasting_images(&mut self) -> Vec<u32> {
        self.site.skip(2 * HOUR);
        self.site.skip(2 * HOUR);
        let is_kept = |number: &u32| {
            let id = ImageId {
                repository: "shop".into(),
                ..outside(*number)
            };
            self.services().images().has(&id)
        };
        (1..=5).filter(is_kept).collect()
    }
}

#[test]
fn a_rollback_by_two_releases_names_the_steps_and_needs_no_registry() {
    let mut shop = Shop::with_releases(2);
    let mut apps = project("shop:3");
    apps.push(running("/shop/cache", "redis:7"));
    shop.deploy(file(&apps));
    shop.fail_over();
    shop.site.is_registry_down = true;
    let queries = shop.services().image_queries(&rollback(1), &Rights::all());
    assert_eq!(queries, []);
    let changed = shop.deploy(rollback(1));
    assert!(mentions(&changed, "/shop/migrate: this step has run since"));
    assert!(mentions(&changed, "`tepui restart /shop/migrate`"));
    shop.assert_all_run(1);
    assert_eq!(shop.migrations, [1, 2, 3]);
    assert_eq!(shop.services().app(&path("/shop/cache")), None);
    assert_eq!(shop.release(4).origin, ReleaseOrigin::Rollback(1));

    shop.submit(Intent::of(Change::Restart(path(MIGRATE)), false));
    assert_eq!(shop.migrations, [1, 2, 3, 1]);
}

#[test]
fn repeated_rollbacks_go_further_back_and_skip_failed_releases() {
    let mut shop = Shop::with_releases(2);
    shop.submit(file(&with_command(project("shop:3"), MIGRATE, FAILS)));
    shop.fail_migration();
    shop.run(8);
    shop.deploy(file(&project("shop:4")));
    for number in [2, 1] {
        assert_eq!(shop.target(), Some(number));
        shop.deploy(rollback(number));
        shop.assert_all_run(number);
    }
    assert_eq!(shop.target(), None);
    shop.deploy(file(&project("shop:5")));
    assert_eq!(shop.target(), Some(6));
}

#[test]
fn a_rollback_reaches_what_was_found_and_leaves_the_apps_that_no_file_has_named() {
    let mut shop = Shop::new();
    for id in [WEB, WORKER, "/shop/tools/admin"] {
        shop.submit(Intent::of(put(&app(id, 1)), false));
    }
    shop.deploy(file(&[running(WEB, "shop:2")]));
    assert_eq!(shop.release(1).origin, ReleaseOrigin::Found);
    shop.submit(Intent::of(put(&app(DB, 1)), false));
    assert_eq!(shop.services().added_since(shop.release(2)), [path(DB)]);
    assert_eq!(shop.target(), Some(1));
    shop.deploy(rollback(1));
    for id in [WEB, WORKER, "/shop/tools/admin"] {
        assert_eq!(shop.images(id), [0]);
    }
}

#[test]
fn a_release_that_renames_all_apps_keeps_the_history() {
    let mut shop = Shop::new();
    shop.deploy(file(&[app(WEB, 1)]));
    shop.deploy(file(&[app(WORKER, 1)]));
    assert_eq!(shop.states(), [Succeeded; 2]);
    shop.deploy(rollback(1));
    assert_eq!(shop.images(WEB), [0]);
}

#[test]
fn the_last_good_release_outlasts_the_limit() {
    let mut shop = Shop::new();
    shop.deploy(file(&[app(WEB, 1)]));
    for number in 2..=25 {
        shop.apply(file(&[with_cmd(&app(WEB, 1), &format!("v{number}"))]));
    }
    shop.fail_over();
    assert_eq!(shop.states().len(), 20);
    shop.refuses(rollback(6), "NoRelease");
    shop.deploy(rollback(1));
    assert_eq!(
        shop.site.bench.view(WEB).definition.app.cmd.as_deref(),
        Some("one")
    );
}

#[test]
fn images_are_kept_with_their_releases_until_the_project_is_destroyed() {
    let mut shop = Shop::with(Config {
        versions_max: 3,
        ..Config::default()
    });
    for number in 1..=4 {
        shop.deploy(file(&[running(WEB, &format!("shop:{number}"))]));
    }
    assert_eq!(shop.lasting_images(), [2, 3, 4]);
    shop.apply(file(&[running(WEB, "shop:5")]));
    shop.submit(Intent::of(Change::DeleteGroup(path("/shop")), false));
    assert_eq!(shop.states(), []);
    assert_eq!(shop.lasting_images(), []);
    let mut keys = shop.site.bench.entries.keys();
    assert_eq!(keys.find(|key| key.contains("/shop#")), None);
    let again = shop.deploy(file(&[running(WEB, "shop:1")]));
    assert_eq!(again.release.unwrap().number, 1);
}

#[test]
fn removing_the_only_app_forgets_its_project() {
    let mut shop = Shop::new();
    shop.deploy(release_of("/shop", put(&app("/shop", 1))));
    shop.apply(release_of("/shop", put(&app("/shop", 2))));
    shop.submit(Intent::of(Change::DeleteApp(path("/shop")), true));
    assert_eq!(shop.states(), []);
}

#[test]
fn the_rollback_of_a_list_removes_only_the_apps_that_it_has_created_since() {
    let list = |ids: &[&str]| Intent {
        changes: Vec::from_iter(ids.iter().map(|id| put(&running(id, "shop:1")))),
        ..file(&[])
    };
    let mut shop = Shop::new();
    shop.submit(Intent::of(put(&running(DB, "shop:1")), false));
    shop.deploy(list(&[WEB]));
    shop.deploy(list(&[WEB, WORKER, DB]));
    shop.deploy(rollback(1));
    let exists = |id| shop.services().app(&path(id)).is_some();
    assert_eq!([WEB, WORKER, DB].map(exists), [true, false, true]);
}

#[test]
fn the_file_of_one_app_makes_a_whole_release_of_its_project() {
    let one = |id, image| release_of("/shop", put(&running(id, image)));
    let both = |image| file(&[running(WEB, image), running(WORKER, image)]);
    let mut shop = Shop::new();
    shop.deploy(with_jobs(both("shop:1"), &["report"], "shop:1"));
    let project_of = |id, rights| {
        let changes = one(id, "shop:2").changes;
        shop.services().default_project(&changes, &rights).unwrap()
    };
    assert_eq!(project_of(WEB, Rights::all()), path("/shop"));
    assert_eq!(project_of(DB, Rights::all()), path(DB));
    assert_eq!(project_of(WEB, team(WEB)), path(WEB));

    shop.deploy(one(WEB, "shop:2"));
    shop.deploy(one(WORKER, "shop:3"));
    assert!(!shop.apply(one(WEB, "shop:2")).release.unwrap().is_new);
    assert_eq!(shop.release(3).jobs, shop.release(1).jobs);
    assert_eq!(shop.release(3).images.len(), 3);
    shop.run(8);
    shop.deploy(both("shop:4"));
    for (number, images) in [(3, [2, 3]), (2, [2, 1]), (1, [1, 1])] {
        assert_eq!(shop.target(), Some(number));
        shop.deploy(rollback(number));
        assert_eq!([WEB, WORKER].map(|id| shop.images(id)[0]), images);
    }
}

#[test]
fn jobs_get_a_project_without_apps_that_their_author_may_change() {
    let of_job = |job| {
        let mut intent = with_jobs(file(&[]), &[job], "shop:1");
        intent.changes.clear();
        intent
    };
    let project_of = |shop: &Shop, job, rights| {
        let jobs = of_job(job).release.unwrap().jobs;
        let found = shop.services().default_project_of_jobs(&jobs, &rights);
        found.unwrap()
    };
    let mut shop = Shop::with_releases(1);
    assert_eq!(project_of(&shop, "shop", Rights::all()), path("/shop-job"));
    let own = project_of(&shop, "Night_Job", team("/shop/%"));
    assert_eq!(own, path("/shop/night-job"));

    let mut intent = of_job("Night_Job");
    intent.release.as_mut().unwrap().project = own.clone();
    shop.deploy(intent);
    assert_eq!(project_of(&shop, "Night_Job", Rights::all()), own);
    let of_other = shop
        .services()
        .project_of_job("Night_Job", &team("/bank/%"));
    assert_eq!(of_other, None);
}

#[test]
fn only_a_prediction_accepts_an_image_that_was_never_pushed() {
    let mut shop = Shop::new();
    let predicted = Intent::of(put(&running(WEB, "tepui.internal/shop/web:1")), false);
    let of_marathon = Intent {
        pulls: Pulls::Forced,
        ..predicted.clone()
    };
    shop.refuses(of_marathon, "has no image");
    shop.apply(predicted);
}

#[test]
fn jobs_are_handed_over_when_their_release_has_succeeded() {
    let version = |image: &str| with_jobs(file(&project(image)), &["report"], image);
    let digests = |shop: &Shop| {
        let jobs = shop.handover().unwrap().jobs.into_iter();
        Vec::from_iter(jobs.filter_map(|job| job.digest))
    };
    let mut shop = Shop::new();
    shop.apply(version("shop:1"));
    assert_eq!(shop.handover(), None);
    shop.run(8);
    assert_eq!(digests(&shop), [blob(1).digest]);
    let state = shop.services().state_of_jobs(shop.release(1));
    assert_eq!(state, Some(HandoverState::Pending));

    let failing = file(&with_command(project("shop:2"), MIGRATE, FAILS));
    shop.submit(with_jobs(failing, &["report"], "shop:2"));
    shop.fail_migration();
    shop.run(8);
    assert_eq!(digests(&shop), [blob(1).digest]);
    shop.deploy(version("shop:3"));
    assert_eq!(digests(&shop), [blob(3).digest]);
    let earlier = shop.handover().unwrap().id;
    shop.apply(version("shop:3"));
    assert!(shop.handover().unwrap().id > earlier, "a job may be gone");
    let mut untested = version("shop:2");
    untested.release.as_mut().unwrap().images_from = Some((path("/shop"), Some(2)));
    shop.refuses(untested, "has not succeeded");
    shop.deploy(with_jobs(file(&project("shop:3")), &[], "shop:3"));
    assert!(digests(&shop).is_empty());
    let back = shop.deploy(rollback(1));
    assert!(mentions(&back, "These jobs return to release 1: report."));
    assert_eq!(digests(&shop), [blob(1).digest]);
    assert!(mentions(&shop.deploy(rollback(4)), "are deleted: report."));
    shop.deploy(rollback(1));
    shop.submit(Intent::of(Change::DeleteGroup(path("/shop")), false));
    assert!(shop.handover().unwrap().jobs.is_empty());
}
