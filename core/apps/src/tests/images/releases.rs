//! Tests releases. This file has the helpers, and the tests of digests and of the wait for images.

mod history;
mod outcome;

use super::*;
use ReleaseState::*;
use alloc::boxed::Box;
use tepui_core::access::Verb;

const DB: &str = "/shop/db";
const MIGRATE: &str = "/shop/migrate";
const WEB: &str = "/shop/web";
const WORKER: &str = "/shop/worker";

/// With this command, a task never runs.
const STUCK: &str = "stuck";
/// With this command, a step runs until the test ends it.
const FAILS: &str = "fails";
/// With this command, a task crashes if [`Shop::is_data_upgraded`] is set.
const FRAGILE: &str = "fragile";

fn running(id: &str, image: &str) -> App {
    App {
        container: Some(Container {
            kind: ContainerKind::Mesos,
            image: Some(image.into()),
            ..Container::default()
        }),
        ..app(id, 1)
    }
}

/// A step, two instances that await it, and a worker that does not.
fn project(image: &str) -> Vec<App> {
    let [mut migrate, mut web, worker] = [MIGRATE, WEB, WORKER].map(|id| running(id, image));
    migrate.lifecycle.restart = Restart::Step;
    migrate.unreachable = UnreachableStrategy::Disabled;
    web.instances = 2;
    let awaited = &mut web.lifecycle.depends_on;
    awaited.insert(path(MIGRATE), Awaited::Completed);
    vec![migrate, web, worker]
}

fn with_command(mut apps: Vec<App>, id: &str, cmd: &str) -> Vec<App> {
    let app = apps.iter_mut().find(|app| app.id.as_str() == id);
    app.unwrap().cmd = Some(cmd.into());
    apps
}

fn release_of(project: &str, change: Change) -> Intent {
    Intent {
        changes: vec![change],
        force: Force::ToStop,
        release: Some(Box::new(ReleaseOrder::of(path(project)))),
        ..Intent::default()
    }
}

fn group_of(id: &str, apps: &[App]) -> Change {
    let group = GroupUpdate {
        id: path(id),
        apps: Some(apps.to_vec()),
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: None,
        volumes: None,
    };
    let mode = Mode::Put;
    Change::Group { group, mode }
}

fn file(apps: &[App]) -> Intent {
    release_of("/shop", group_of("/shop", apps))
}

fn rollback(number: u32) -> Intent {
    release_of("/shop", Change::RestoreRelease(path("/shop"), number))
}

fn scale(id: &str, instances: u32, force: bool) -> Intent {
    let apps = vec![(path(id), AppChange::Scale(instances))];
    let mode = Mode::Update;
    Intent::of(Change::Apps { apps, mode }, force)
}

fn with_jobs(mut intent: Intent, names: &[&str], image: &str) -> Intent {
    let mut jobs = ReleasedJobs::new("cron/chronos".into(), true).unwrap();
    for name in names {
        let used = ImageUse {
            name: image.into(),
            login: None,
        };
        jobs.add(name, b"{}", Some(used)).unwrap();
    }
    intent.release.as_mut().unwrap().jobs = jobs;
    intent
}

fn team(pattern: &str) -> Rights {
    Rights {
        may: vec![Verb::Deploy],
        apps: vec![pattern.into()],
        ..Rights::default()
    }
}

fn mentions(changed: &Changed, words: &str) -> bool {
    changed.hints.iter().any(|hint| hint.text.contains(words))
}

/// A site with a driver. In its registry, the tag `N` means the image with the number N.
struct Shop {
    site: Site,
    /// The answers that differ from that rule, by the image's name.
    answers: BTreeMap<&'static str, Resolution>,
    /// The image of each run of a step.
    migrations: Vec<u32>,
    is_data_upgraded: bool,
}

fn found(number: u32) -> Resolution {
    found_digest(blob(number).digest)
}

fn found_digest(digest: String) -> Resolution {
    let manifest = Blob {
        digest: digest.clone(),
        bytes: 1 << 20,
    };
    Resolution::Found(ResolvedImage {
        digest,
        blobs: vec![manifest],
        ..ResolvedImage::default()
    })
}

/// The number of the image that an app is fixed to, or 0.
fn image_of(app: &App) -> u32 {
    let digest = app.pins.values().next();
    digest.map_or(0, |digest| u32::from_str_radix(&digest[63..], 16).unwrap())
}

impl Shop {
    fn new() -> Shop {
        Shop::with(Config::default())
    }

    fn with(config: Config) -> Shop {
        let min_uptime = Duration::ZERO;
        Shop {
            site: Site::with(
                3,
                Config {
                    min_uptime,
                    ..config
                },
            ),
            answers: BTreeMap::new(),
            migrations: Vec::new(),
            is_data_upgraded: false,
        }
    }

    /// A shop whose release N has the image N.
    fn with_releases(count: u32) -> Shop {
        let mut shop = Shop::new();
        for number in 1..=count {
            shop.deploy(file(&project(&format!("shop:{number}"))));
        }
        shop
    }

    fn services(&self) -> &Services {
        &self.site.bench.services
    }

    fn resolve(&self, query: &ImageQuery) -> Resolution {
        let name = query.image.name.as_str();
        let tag = name.rsplit(':').next().and_then(|tag| tag.parse().ok());
        match (self.answers.get(name), &query.digest, tag) {
            (Some(answer), ..) => answer.clone(),
            _ if self.site.is_registry_down => Resolution::Unreachable("no response".into()),
            (_, Some(digest), _) if digest.len() == 71 => found_digest(digest.clone()),
            (.., Some(number)) => found(number),
            _ => Resolution::Invalid("manifest unknown".into()),
        }
    }

    fn try_apply(&mut self, mut intent: Intent) -> Result<Changed, Error> {
        let rights = self.site.rights.clone();
        let queries = self.services().image_queries(&intent, &rights);
        if !queries.is_empty() {
            let answers = queries
                .iter()
                .map(|one| (one.image.clone(), self.resolve(one)));
            intent.pulls = Pulls::Resolved(answers.collect());
        }
        let reply = self.site.bench.request(Request::apply_as(intent, rights))?;
        Ok(reply.into_changed().unwrap())
    }

    #[track_caller]
    fn apply(&mut self, intent: Intent) -> Changed {
        self.try_apply(intent).unwrap()
    }

    #[track_caller]
    fn refuses(&mut self, intent: Intent, words: &str) {
        let answer = format!("{:?}", self.try_apply(intent).unwrap_err());
        assert!(answer.contains(words), "{answer}");
    }

    #[track_caller]
    fn command(&mut self, command: Command) {
        self.site.bench.request(Request::command(command)).unwrap();
    }

    /// Applies an intent, and lets the site come to rest.
    #[track_caller]
    fn submit(&mut self, intent: Intent) -> Changed {
        let changed = self.apply(intent);
        self.run(8);
        changed
    }

    #[track_caller]
    fn deploy(&mut self, intent: Intent) -> Changed {
        let changed = self.submit(intent);
        let planned = changed.release.as_ref().unwrap();
        let release = self.services().release(&planned.project, planned.number);
        assert_eq!(release.unwrap().state, Succeeded);
        changed
    }

    fn run(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.site.answer();
            let bench = &mut self.site.bench;
            let reserved = bench.reserved.clone();
            let launched = bench.offer();
            if launched.is_empty() {
                bench.reserved = reserved;
            }
            for task in launched {
                let id = &task.task_id;
                let view = bench.view(PathId::of_task(id).unwrap().as_str());
                let app = &view.tasks[id].definition.app;
                if app.is_step() {
                    self.migrations.push(image_of(app));
                }
                match app.cmd.as_deref() {
                    Some(STUCK) => {}
                    Some(FRAGILE) if self.is_data_upgraded => bench.report(id, TaskState::Failed),
                    cmd => {
                        bench.report(id, TaskState::Running);
                        if app.is_step() && cmd != Some(FAILS) {
                            bench.report(id, TaskState::Finished);
                        }
                    }
                }
            }
            bench.reap();
        }
    }

    /// Makes the step with the command [`FAILS`] fail.
    fn fail_migration(&mut self) {
        let task = self.site.bench.task_ids(MIGRATE).remove(0);
        self.site.bench.report(&task, TaskState::Failed);
    }

    fn release(&self, number: u32) -> &Release {
        self.services().release(&path("/shop"), number).unwrap()
    }

    fn states(&self) -> Vec<ReleaseState> {
        let project = path("/shop");
        let all = self.services().releases(&project);
        Vec::from_iter(all.flat_map(|(_, all)| all).map(|one| one.state))
    }

    /// The image of each task of an app.
    fn images(&self, id: &str) -> Vec<u32> {
        let tasks = self.site.bench.view(id).tasks;
        Vec::from_iter(tasks.values().map(|task| image_of(&task.definition.app)))
    }

    #[track_caller]
    fn assert_all_run(&self, image: u32) {
        assert_eq!([self.images(WEB), self.images(WORKER)].concat(), [image; 3]);
        for id in [MIGRATE, WEB, WORKER] {
            assert_eq!(image_of(&self.site.bench.view(id).definition.app), image);
        }
        assert_eq!(self.services().deployments(), []);
    }

    fn fail_over(&mut self) {
        stored::decode_again(&mut self.site.bench);
        self.site.bench.fail_over();
    }
}

#[test]
fn a_moved_tag_is_a_release_with_its_migration_and_a_crash_changes_no_version() {
    let mut shop = Shop::new();
    let mut apps = project("shop:latest");
    for app in &mut apps {
        app.container.as_mut().unwrap().force_pull = true;
    }
    shop.answers.insert("shop:latest", found(1));
    shop.deploy(file(&apps));
    let repeated = shop.deploy(file(&apps));
    assert!(repeated.is_unchanged && !repeated.release.unwrap().is_new);

    shop.answers.insert("shop:latest", found(2));
    let task = shop.site.bench.task_ids(WEB).remove(0);
    shop.site.bench.report(&task, TaskState::Failed);
    shop.run(3);
    shop.assert_all_run(1);
    // Another pull would fail while the registry is down.
    let web = &shop.site.bench.view(WEB).definition.app;
    let container = web.pinned_container().unwrap();
    let name = format!("shop:latest@{}", blob(1).digest);
    assert_eq!((container.image, container.force_pull), (Some(name), false));
    let restart = Intent::of(Change::Restart(path(WEB)), false);
    shop.refuses(restart, "a restart runs no step");

    assert!(mentions(&shop.deploy(file(&apps)), "has moved"));
    shop.assert_all_run(2);
    assert_eq!(shop.migrations, [1, 2]);
    assert_eq!(shop.states(), [Succeeded; 2]);
}

#[test]
fn an_app_alone_cannot_get_a_newer_image_than_its_step() {
    let mut shop = Shop::new();
    let apps = project("shop:latest");
    shop.answers.insert("shop:latest", found(1));
    shop.deploy(file(&apps));
    let edit = |cmd| release_of(WEB, put(&with_cmd(&apps[1], cmd)));
    shop.deploy(edit("two"));
    shop.answers.insert("shop:latest", found(2));
    shop.refuses(edit("three"), "its step /shop/migrate would keep");
    shop.assert_all_run(1);
}

#[test]
fn the_first_digest_of_a_running_image_restarts_nothing_and_a_policy_keeps_it() {
    let mut shop = Shop::new();
    let mut db = running(DB, "postgres:17");
    db.labels.insert(PULL_POLICY_LABEL.into(), "missing".into());
    shop.submit(Intent::of(put(&db), false));
    let tasks = shop.site.bench.task_ids(DB);
    let image = ResolvedImage {
        digest: blob(1).digest,
        blobs: vec![blob(1)],
        is_cached: true,
        ..ResolvedImage::default()
    };
    shop.answers.insert("postgres:17", Resolution::Found(image));
    shop.deploy(file(&[db.clone()]));
    shop.answers.clear();
    assert!(shop.deploy(file(&[db])).is_unchanged);
    assert_eq!(shop.site.bench.task_ids(DB), tasks);
    assert_eq!(image_of(&shop.site.bench.view(DB).definition.app), 1);
}

#[test]
fn a_wrong_tag_is_refused_and_an_unreachable_registry_keeps_the_digests() {
    let mut shop = Shop::new();
    let with_job = |apps: &[App]| with_jobs(file(apps), &["report"], "tool:9");
    shop.deploy(with_job(&project("shop:1")));
    let mut apps = project("shop:1");
    apps[2] = running(WORKER, "shop:typo");
    let error = shop.try_apply(with_job(&apps)).unwrap_err();
    assert_eq!(paths(&error), ["/apps(2)/container/docker/image"]);
    shop.refuses(with_job(&apps), "manifest unknown");
    shop.refuses(file(&project("tepui.internal/shop/web:1")), "has no image");

    shop.site.is_registry_down = true;
    shop.refuses(with_job(&project("shop:2")), "no response");
    let apps = with_command(project("shop:1"), WEB, "two");
    assert!(mentions(&shop.deploy(with_job(&apps)), "keeps its digest"));
    shop.assert_all_run(1);
    assert_eq!(shop.release(2).images, shop.release(1).images);

    shop.answers.insert("shop:1", Resolution::NoAgent);
    assert!(mentions(&shop.deploy(with_job(&apps)), "no agent"));
}

#[test]
fn a_pushed_tag_that_has_moved_to_an_unusable_image_is_refused() {
    const NAME: &str = "tepui.internal/shop/web:live";
    let mut shop = Shop::new();
    shop.site.push("shop/web", 1, &[], Some("live"));
    shop.deploy(file(&project(NAME)));
    shop.site.push("shop/web", 2, &[], Some("live"));
    let answer = Resolution::Invalid("it is for arm64".into());
    shop.answers.insert(NAME, answer);
    shop.refuses(file(&project(NAME)), "arm64");
    shop.answers.clear();
    shop.deploy(file(&project(NAME)));
    shop.assert_all_run(2);
}

#[test]
fn a_fetch_that_fails_or_is_cancelled_changes_nothing() {
    let mut shop = Shop::with_releases(1);
    let launches = shop.site.bench.launched.len();
    shop.site.full = shop.site.disks.keys().cloned().collect();
    let changed = shop.submit(file(&project("shop:2")));
    assert!(changed.release.unwrap().is_fetching);
    assert_eq!(shop.states(), [Succeeded, Failed]);
    let why = &shop.release(2).why;
    assert!(why.contains("the disk is full"), "{why}");
    shop.refuses(rollback(2), "never began");

    shop.site.full.clear();
    let id = shop.apply(file(&project("shop:3"))).deployment.id.clone();
    shop.command(Command::Cancel(id));
    shop.apply(file(&project("shop:4")));
    shop.deploy(file(&project("shop:1")));
    assert_eq!(shop.states(), [Succeeded, Failed, Cancelled, Superseded]);
    assert_eq!(shop.site.bench.launched.len(), launches);
    assert!(shop.site.bench.signalled.is_empty());

    shop.deploy(file(&project("shop:2")));
    shop.assert_all_run(2);
}

#[test]
fn scaling_does_not_fail_a_release_that_waits_for_its_images() {
    let mut shop = Shop::with_releases(1);
    shop.apply(file(&project("shop:2")));
    shop.apply(scale(WORKER, 2, false));
    shop.site.run(3 * SECOND);
    shop.run(8);
    assert_eq!(shop.states(), [Succeeded; 2]);
    shop.assert_all_run(2);
}

#[test]
fn a_release_waits_for_its_images_for_an_hour() {
    let mut shop = Shop::with_releases(1);
    shop.site.down = shop.site.disks.keys().cloned().collect();
    shop.submit(file(&project("shop:2")));
    shop.site.skip(50 * MINUTE);
    assert!(shop.services().fetch_progress(shop.release(2)).is_some());
    shop.site.skip(10 * MINUTE);
    assert_eq!(shop.states(), [Succeeded, Failed]);
    shop.assert_all_run(1);
}

#[test]
fn the_author_and_the_message_outlast_the_leader_and_the_wait_for_images() {
    let mut shop = Shop::with_releases(1);
    let mut intent = file(&project("shop:2"));
    let order = intent.release.as_mut().unwrap();
    order.author = Some("ana".into());
    order.message = "Add coupons".into();
    assert!(shop.apply(intent).release.unwrap().is_fetching);
    for _ in 0..2 {
        shop.fail_over();
        shop.run(8);
    }
    let release = shop.release(2);
    assert_eq!(release.state, Succeeded);
    assert_eq!(release.author.as_deref(), Some("ana"));
    assert_eq!(release.message, "Add coupons");
}

#[test]
fn a_teams_space_drops_earlier_releases_and_refuses_what_still_does_not_fit() {
    // Each image has 1 MiB.
    let mut shop = Shop::with(Config {
        image_space_mib: 2,
        ..Config::default()
    });
    for number in 1..=3 {
        shop.deploy(file(&[running(WEB, &format!("shop:{number}"))]));
    }
    assert_eq!(shop.states(), [Succeeded; 2]);
    shop.refuses(rollback(1), "NoRelease");
    let apps = [running(WEB, "shop:4"), running(WORKER, "shop:5")];
    shop.refuses(file(&apps), "2 MiB more do not fit");
    assert_eq!(shop.images(WEB), [3]);
}

#[test]
fn only_force_pull_on_marathons_api_drops_a_digest() {
    for (force_pull, image) in [(false, 1), (true, 0)] {
        let mut shop = Shop::new();
        let mut web = running(WEB, "shop:1");
        web.container.as_mut().unwrap().force_pull = force_pull;
        shop.deploy(file(core::slice::from_ref(&web)));
        let mut update = Intent::of(put(&with_cmd(&web, "two")), false);
        update.pulls = Pulls::Forced;
        shop.submit(update);
        assert_eq!(shop.images(WEB), [image]);
        assert_eq!(shop.services().changed_since(shop.release(1)), [web.id]);
    }
}

#[test]
fn malformed_orders_are_refused() {
    let mut shop = Shop::with_releases(1);
    let apps = project("shop:2");
    for project in ["/", "/blog"] {
        shop.refuses(
            release_of(project, group_of("/shop", &apps)),
            "must contain",
        );
    }
    let restart = Change::Restart(path(WEB));
    shop.refuses(release_of("/shop", restart), "whole definitions");
    let bare = Intent::of(Change::RestoreRelease(path("/shop"), 1), true);
    shop.refuses(bare, "is a release");
    for number in [0, 2, u32::MAX] {
        shop.refuses(rollback(number), "NoRelease");
    }
    let mut intent = rollback(1);
    intent.changes.push(put(&apps[2]));
    shop.refuses(intent, "cannot be combined");
    let mut intent = file(&apps);
    intent.release.as_mut().unwrap().message = "é".repeat(1_001);
    shop.refuses(intent.clone(), "at most");
    intent.release.as_mut().unwrap().message.clear();
    intent.changes.clear();
    shop.refuses(intent, "must contain");
    for image in [
        "",
        "@",
        ":",
        "é@sha256:é",
        "tepui.internal/",
        "tepui.internal/../A:1",
    ] {
        assert!(shop.try_apply(file(&project(image))).is_err(), "{image}");
    }
}

fn taking(group: &str, image: &str, source: &str) -> Intent {
    let web = running(&format!("{group}/web"), image);
    let mut intent = release_of(group, group_of(group, &[web]));
    intent.release.as_mut().unwrap().images_from = Some((path(source), None));
    intent
}

#[test]
fn production_takes_the_digests_that_staging_has_tested() {
    const OWN: &str = "tepui.internal/shop/web:live";
    let mut shop = Shop::new();
    shop.refuses(taking("/shop", OWN, "/staging"), "no release that has");
    for number in [1, 2] {
        shop.site.push("staging/web", number, &[], Some("live"));
        let web = running("/staging/web", "tepui.internal/staging/web:live");
        shop.deploy(release_of("/staging", group_of("/staging", &[web])));
        shop.site.push("staging/web", 9, &[], Some("live"));
        shop.deploy(taking("/shop", OWN, "/staging"));
        assert_eq!(shop.images(WEB), [number]);
        assert!(shop.services().images().has(&pushed(number)));
    }
    shop.refuses(taking("/shop", "other:1", "/staging"), "has no digest");
    shop.site.rights = team("/shop/%");
    for source in ["/staging", "/none"] {
        shop.refuses(taking("/shop", OWN, source), "Denied");
    }
}

#[test]
fn a_team_reaches_only_its_own_releases_and_images() {
    let mut shop = Shop::new();
    shop.site.push("shop/a/web", 1, &[], Some("live"));
    let of_a = running("/shop/a/web", "tepui.internal/shop/a/web:live");
    shop.deploy(release_of("/shop", put(&of_a)));

    shop.site.rights = team("/shop/b/%");
    for number in [1, 2] {
        shop.refuses(rollback(number), "Denied");
    }
    let foreign = running("/shop/b/web", "tepui.internal/shop/a/web:live");
    let intent = release_of("/shop/b", put(&foreign));
    assert_eq!(
        shop.services().image_queries(&intent, &shop.site.rights),
        []
    );
    shop.refuses(intent, "Denied");
    let own = running("/shop/b/web", "tepui.internal/shop/b/web:live");
    let mut intent = release_of("/shop", put(&own));
    intent.release.as_mut().unwrap().images_from = Some((path("/shop"), Some(1)));
    shop.refuses(intent, "Denied");

    for image in ["shop:1", "shop:2"] {
        shop.deploy(release_of("/shop/b", put(&running("/shop/b/web", image))));
    }
    shop.deploy(release_of(
        "/shop/b",
        Change::RestoreRelease(path("/shop/b"), 1),
    ));
    assert_eq!(shop.images("/shop/b/web"), [1]);
}
