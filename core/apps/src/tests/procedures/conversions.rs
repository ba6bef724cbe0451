//! Tests conversions, in which either of two volumes may have the only copy of the data.

use super::sets::{named, with_set};
use super::*;
use crate::definition::Awaited;

const DB: &str = "/shop/db";

fn conversion(from: PathId, to: &[(Option<&str>, &str)]) -> VolumeWork {
    let new = |(path, name): &(Option<&str>, &str)| ConvertedVolume {
        path: path.map(String::from),
        id: named(name),
    };
    VolumeWork::Convert {
        from,
        to: to.iter().map(new).collect(),
        is_unsized: false,
    }
}

/// A cluster in which the conversion of the returned volume has reached `phase`.
fn converting(phase: Phase) -> (Host, Arc<str>) {
    let mut host = Host::with(&sized(DB, 100, 100));
    let source = host.used_key();
    let order = host.order(conversion(path(DB), &[(None, "data")]));
    host.submit(order).expect("accepted");
    host.run_until(Some(phase));
    (host, source)
}

impl Host {
    /// Checks that no task starts and nothing is deleted while the exchange is being undone.
    #[track_caller]
    fn assert_unsettled(&mut self) -> Arc<Transfer> {
        self.play(3);
        assert!(self.shown().is_unsettled && self.deletions().is_empty());
        assert!(self.bench.task_ids(DB).is_empty());
        let undoing = self.bench.services.transfers().remove(0);
        assert!(matches!(undoing.step, TransferStep::ExchangeBack(_)));
        let wipe = Request::Wipe(Arc::clone(&undoing.spare.key));
        assert!(self.bench.request(wipe).is_err());
        undoing
    }

    #[track_caller]
    fn assert_not_converted(&mut self, source: &Arc<str>, outcome: Outcome) {
        let end = self.result();
        assert!(
            end.outcome == outcome && end.text.contains("The data stays"),
            "{end:?}"
        );
        self.play(6);
        assert_eq!((self.ready(DB), &self.used_key()), (1, source));
        assert_eq!(self.on_disk(0), [Arc::clone(source)].into());
    }
}

#[test]
fn a_conversion_continues_under_a_new_leader_and_cannot_be_rolled_back_silently() {
    for phase in BEFORE_SWAP.into_iter().chain([Phase::Starting]) {
        let (mut host, source) = converting(phase);
        let spare = host.shown().volumes.remove(0).0;
        host.bench.fail_over();
        stored::decode_again(&mut host.bench);
        let text = host.result().text;
        assert!(
            text.starts_with("The data of /shop/db is now in /shop/data."),
            "{text}"
        );
        assert!(text.contains("`data: {size: 100Mi}`") && text.contains("{volume: /shop/data"));
        assert_eq!(
            (host.ready(DB), host.key_of("data")),
            (1, Arc::clone(&spare))
        );
        host.play(3);
        assert_eq!(host.on_disk(0), [spare].into());
        assert_eq!(host.deletions(), [(source, DeletionCause::Wiped)]);
    }
    let (mut host, _) = converting(Phase::Copying);
    let before = host.bench.view(DB).definition.version;
    host.run_until(Some(Phase::Starting));
    let deployment = host.bench.services.deployments().remove(0).deployment;
    let revert = Change::Apps {
        apps: vec![(path(DB), AppChange::Revert(before))],
        mode: Mode::Update,
    };
    let old_file = put(&sized(DB, 100, 100));
    for change in [Change::Rollback(deployment.id.clone()), revert, old_file] {
        let refusal = format!("{:?}", host.bench.try_change(change, true).unwrap_err());
        assert!(refusal.contains("starts empty"), "{refusal}");
    }
}

#[test]
fn an_exchange_is_undone_before_the_app_starts_or_the_spare_is_deleted() {
    for phase in [Phase::Preparing, Phase::Stopping] {
        let (mut host, source) = converting(phase);
        host.ask(ProcedureRequest::Cancel(id())).expect("in time");
        assert!(!host.procedure().is_running());
        host.assert_not_converted(&source, Outcome::Cancelled);
    }
    let (mut host, source) = converting(Phase::Copying);
    let exchange = host.bench.services.transfers().remove(0);
    host.ask(ProcedureRequest::Cancel(id())).expect("in time");
    host.report_transfer(&exchange, Ok(()));
    host.bench.fail_over();
    host.assert_unsettled();
    host.assert_not_converted(&source, Outcome::Cancelled);

    let (mut host, source) = converting(Phase::Copying);
    let exchange = host.bench.services.transfers().remove(0);
    host.report_transfer(&exchange, Err(CopyFailure::Target("no response".into())));
    host.assert_unsettled();
    host.assert_not_converted(&source, Outcome::Failed);
}

#[test]
fn a_conversion_ends_without_its_lost_host_and_is_undone_when_that_returns() {
    let lost = || {
        let (mut host, source) = converting(Phase::Copying);
        host.lose(0, TaskState::Unreachable);
        host.play(40);
        let end = host.procedure().end.expect("it has ended");
        assert!(
            end.text.contains("has not confirmed which volume"),
            "{end:?}"
        );
        host.bench.fail_over();
        host.bench.wait(4000 * SECOND);
        let all = host.bench.services.volumes();
        let spare = all.iter().find(|one| one.state == VolumeState::Spare);
        assert_eq!(spare.expect("kept").retention, Retention::Indefinite);
        host.machines[0].away = None;
        let undoing = host.assert_unsettled();
        (host, source, undoing)
    };
    let (mut host, source, undoing) = lost();
    let mut away = host.move_order(&source, &hosts::agent_id());
    away.dry_run = true;
    host.assert_refused(away, RefusalReason::Conflict, "It waits for host");
    host.ask(ProcedureRequest::Cancel(id())).expect("harmless");
    host.assert_unsettled();
    host.report_transfer(&undoing, Ok(()));
    host.assert_not_converted(&source, Outcome::Failed);

    let (mut host, _, undoing) = lost();
    host.ask(ProcedureRequest::Abandon(id())).expect("accepted");
    host.play(3);
    assert_eq!(
        (host.ready(DB), &host.key_of("data")),
        (1, &undoing.spare.key)
    );
    assert!(host.result().text.contains("may be in") && host.deletions().is_empty());

    let (mut host, _, undoing) = lost();
    let mut restore = host.order(restore_of(path(DB), RestoreSource::Upload));
    let two = ProcedureId::parse("two").expect("valid");
    restore.start.id = two.clone();
    host.submit(restore).expect("it is the way out");
    for _ in 0..8 {
        host.play(1);
        // This is refused until the restore waits for its upload.
        let _ = host.ask(ProcedureRequest::Uploaded(two.clone()));
        for transfer in host.bench.services.transfers() {
            if transfer != undoing {
                host.report_transfer(&transfer, Ok(()));
            }
        }
    }
    assert!(host.ready(DB) == 1 && host.shown().is_unsettled && host.deletions().is_empty());
}

#[test]
fn after_an_earlier_release_or_a_rescue_both_volumes_of_an_exchange_are_kept() {
    for is_rescue in [false, true] {
        let (mut host, source) = converting(Phase::Copying);
        let spare = host.shown().volumes.remove(0).0;
        host.bench.term += 1;
        let (key, value) = match is_rescue {
            true => (RESCUED, wire::encode(&host.bench.now.wall)),
            false => (
                keys::SETTINGS,
                wire::encode(&(host.bench.term, &host.bench.config)),
            ),
        };
        host.bench.entries.insert(key.into(), value.into());
        host.bench.fail_over();
        host.assert_unsettled();
        assert!(host.result().text.contains(&format!("may be in {spare}")));
        host.play(3);
        assert_eq!(host.on_disk(0), [source, spare].into());
    }
}

#[test]
fn a_conversion_whose_definitions_have_become_invalid_says_why() {
    let (mut host, _) = converting(Phase::Copying);
    host.bench.config.volume_limits.each_mib = Some(10);
    host.bench.fail_over();
    let text = host.result().text;
    assert!(text.contains("has limited them to 10 MiB"), "{text}");
}

#[test]
fn a_conversion_whose_app_is_locked_by_a_deployment_says_what_to_do() {
    let (mut host, source) = converting(Phase::Copying);
    let mut api = app("/shop/api", 1);
    api.lifecycle.depends_on.insert(path(DB), Awaited::Healthy);
    host.bench.change(put(&api));
    let text = host.result().text;
    assert!(text.contains("Try again when that has ended"), "{text}");
    host.play(6);
    assert_eq!((host.ready(DB), host.on_disk(0)), (1, [source].into()));
}

#[test]
fn a_named_volume_gets_another_name_in_all_its_apps() {
    let (mut host, _) = with_set();
    let taken = host.order(conversion(named("data"), &[(None, "files")]));
    host.assert_refused(taken, RefusalReason::Unfit, "/shop/files exists");
    let old = host.key_of("data");
    host.submit(host.order(conversion(named("data"), &[(None, "rows")])))
        .expect("accepted");
    host.run_until(Some(Phase::Copying));
    assert_eq!(host.serving(), [0, 0]);
    assert_eq!(host.result().outcome, Outcome::Succeeded);
    host.play(4);
    let all = host.bench.services.named_volumes();
    assert_eq!(
        Vec::from_iter(all.iter().map(|one| one.id.shown())),
        ["/shop/files", "/shop/rows"]
    );
    assert_eq!((host.serving(), all[1].apps.len()), ([1, 1], 2));
    assert!(!host.on_disk(0).contains(&old));
}

#[test]
fn all_volumes_of_a_single_instance_are_converted_together() {
    let mut db = sized(DB, 100, 100);
    let volumes = &mut db.container.as_mut().expect("set").volumes;
    let mut second = volumes[0].clone();
    let first = core::mem::replace(&mut second.container_path, "wal".into());
    volumes.push(second);
    let mut host = Host::with(&db);
    let source = host.used_key();
    let both = conversion(path(DB), &[(Some("wal"), "log"), (Some(&first), "data")]);
    let one = host.order(conversion(path(DB), &[(Some("wal"), "log")]));
    host.assert_refused(one, RefusalReason::Unfit, "needs one new name");
    let import = host.order(restore_of(path(DB), RestoreSource::Import));
    host.assert_refused(import, RefusalReason::Unfit, "a tar file is for one");

    host.submit(host.order(both.clone())).expect("accepted");
    host.run_until(Some(Phase::Copying));
    let exchanges = host.bench.services.transfers();
    let TransferStep::Exchange(from) = &exchanges[1].step else {
        panic!("{exchanges:?}");
    };
    assert_eq!(from.id, format!("{source}.1"));
    assert_eq!(host.result().outcome, Outcome::Succeeded);
    assert_eq!(host.key_of("log"), exchanges[1].spare.key);

    let mut host = Host::with(&App {
        instances: 2,
        ..sized(DB, 100, 100)
    });
    host.assert_refused(host.order(both), RefusalReason::Unfit, "several instances");
}

#[test]
fn a_conversion_that_would_uncover_a_hidden_mount_is_refused() {
    let mut host = plans::with_hidden_mount();
    let order = host.order(conversion(path("/db"), &[(None, "data")]));
    host.assert_refused(order, RefusalReason::Unfit, "/data/db was hidden");
}
