use crate::directory::{Directory, TOO_SMALL};
use crate::format::{self, Next, Stretch, frame, read_frame};
use crate::hidden::{FieldCache, of_field};
use crate::pack::{Key, Packed, Packer};
use crate::unpack::Unpacker;
use crate::writer::Writer;
use crate::{Ending, Listed, Recorded, Recording, Tapped, list};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use tepui_core::machine::Machine;
use tepui_core::model::CommandInfo;
use tepui_core::outbox::Outbox;
use tepui_core::time::{Now, Time};
use tepui_core::wire::repeated::Repeated;
use tepui_process::driver::{Driven, Ended, NodeLoop, Ports};

fn again<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T, key: Option<Key>) -> T {
    let mut packer = Packer::new(key);
    packer.pack(value).unwrap();
    Unpacker::new(packer.bytes).unpack().unwrap()
}

fn recording(directory: &Path) -> Recording {
    Recording {
        directory: directory.to_owned(),
        size: 1 << 30,
        role: "master",
        node: String::from("master-1"),
    }
}

/// The frames of all segments in a directory.
fn frames(directory: &Path) -> Vec<(u8, Vec<u8>)> {
    let paths = list(directory).unwrap().into_iter();
    let bytes: Vec<u8> = paths
        .flat_map(|one| std::fs::read(Listed::path(directory, one.number)).unwrap())
        .collect();
    let mut rest = bytes.as_slice();
    let next = || match read_frame(&mut rest).unwrap().0 {
        Next::Frame(kind, payload) => Some((kind, payload)),
        _ => None,
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn short_values_that_differ_have_placeholders_that_differ() {
    let key = Key([1, 2]);
    let environment = (0..20_000).map(|number| (String::from("A"), number.to_string()));
    let command = CommandInfo {
        environment: environment.collect(),
        ..CommandInfo::shell("serve")
    };
    let hidden = again(&command, Some(key)).environment;
    let values: BTreeSet<_> = hidden.iter().map(|(_, value)| value).collect();
    assert_eq!(values.len(), hidden.len());
    assert_ne!(hidden[10..20], command.environment[10..20]);
    let path = |number| crate::hidden::without_query(&format!("/?{number}"), key);
    assert_eq!((0..1000).map(path).collect::<BTreeSet<_>>().len(), 1000);
}

#[test]
fn placeholders_keep_lengths_and_equality_and_depend_on_the_key() {
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let command = CommandInfo {
        environment: vec![
            pair("A", "geheim-\u{fc}ber"),
            pair("B", "geheim-\u{fc}ber"),
            pair("C", "geheim-\u{fc}bel"),
        ],
        ..CommandInfo::shell("serve --password=x")
    };
    let key = Some(Key([1, 2]));
    let hidden = again(&command, key);
    let [a, b, c] = &hidden.environment[..] else {
        panic!("{hidden:?}")
    };
    assert!(!format!("{hidden:?}").contains("geheim") && !hidden.value.contains("serve"));
    assert_eq!((&*a.0, a.1.len(), &a.1), ("A", 12, &b.1));
    assert_ne!(a.1, c.1);
    assert_ne!(hidden, again(&command, Some(Key([1, 3]))));
    // Packing the placeholders without a key, as a replay does, gives the same checksum as packing
    // the original values with the key.
    let checksum = |value: &CommandInfo, key| Packer::new(key).checksum(|to| to.pack(value));
    assert_eq!(checksum(&command, key), checksum(&hidden, None));
    assert_ne!(checksum(&command, key), checksum(&command, None));
}

#[test]
fn a_repeated_value_is_packed_once_and_gives_the_same_bytes() {
    struct Counted<'a>(CommandInfo, &'a Cell<u32>);

    impl serde::Serialize for Counted<'_> {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.1.set(self.1.get() + 1);
            self.0.serialize(serializer)
        }
    }

    let count = Cell::new(0);
    let command = |number| Counted(CommandInfo::shell(&format!("serve {number}")), &count);
    let mut values: Vec<_> = (0..6).map(command).collect();
    let order = [0, 1, 0, 1, 0, 2, 3, 4, 5, 5, 0];
    let mut plain = Packer::new(Some(Key([1, 2])));
    let mut marked = Packer::new(Some(Key([1, 2])));
    for changed in [7, 8] {
        // A later call must not reuse the bytes of an earlier value at the same address.
        values[0] = command(changed);
        plain.pack(&order.map(|at| &values[at])).unwrap();
        count.set(0);
        marked.pack(&order.map(|at| Repeated(&values[at]))).unwrap();
        assert_eq!(count.get(), 7);
        assert_eq!(marked.bytes, plain.bytes);
    }
}

#[test]
fn only_the_labels_that_the_scheduler_reads_stay_readable() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct App {
        labels: std::collections::BTreeMap<String, String>,
    }
    let keys = [
        "HAPROXY_0_AUTH",
        "HAPROXY_0_VHOST",
        "HAPROXY_1_ACL_WITH_AUTH_AND_PATH",
        "VHOST",
    ];
    let value = "shop.example";
    let labels = keys.map(|key| (key.to_owned(), value.to_owned())).into();
    let mut recorded = again(&App { labels }, Some(Key([1, 2]))).labels;
    assert_eq!(recorded.len(), keys.len());
    recorded.retain(|_, kept| kept == value);
    assert_eq!(Vec::from_iter(recorded.into_keys()), ["HAPROXY_0_VHOST"]);
}

#[test]
fn bytes_are_hidden_even_as_a_plain_list_but_ids_are_not() {
    let value = (b"secret".to_vec(), [7_u8; 16]);
    assert_eq!(again(&value, Some(Key([1, 2]))), (vec![0; 6], [7; 16]));
    let masked = crate::hidden::without_logins("-x ftp://me:pw@host/a a@b");
    assert_eq!(masked, b"-x ftp://**:**@host/a a@b");
}

#[test]
fn a_message_hides_what_it_quotes_even_if_it_is_cut() {
    use crate::hidden::without_quotes;
    let text = "Failed to fetch '/a b?é': 404; cannot run /x (y); parameter 'k=v w' at ftp://h/p.";
    let masked = without_quotes(text);
    assert_eq!(
        masked,
        "Failed to fetch '** **·': 404; cannot run ** (y); parameter '*** *' at ftp://****"
    );
    assert_eq!(without_quotes(&masked), masked);
    for (at, _) in text.char_indices() {
        assert_eq!(without_quotes(&text[..at]), &masked[..at]);
    }
}

#[test]
fn the_notes_and_the_result_of_a_procedure_hide_what_they_quote() {
    use tepui_core::procedure::{Kind, Outcome, Phase, Procedure, ProcedureId, Start};
    let start = Start {
        id: ProcedureId::of(Kind::Drain, 1),
        author: None,
        timeout: Duration::ZERO,
    };
    let at = Now::default().wall;
    let mut procedure = Procedure::new(start, Kind::Drain, Vec::new(), Phase::Replacing, at);
    let why = "/shop: Failed to fetch 'https://me:hunter2@host/a': 404";
    procedure.note(at, why);
    procedure.finish(at, Outcome::TimedOut, why);
    let recorded = format!("{:?}", again(&procedure, Some(Key([1, 2]))));
    assert!(recorded.contains("/shop") && !recorded.contains("hunter2"));
}

#[test]
fn a_directory_serves_one_process_and_a_useless_one_gets_ever_fewer_states() {
    let dir = tempfile::tempdir().unwrap();
    let first = Writer::start(recording(dir.path())).unwrap();
    assert!(Writer::start(recording(dir.path())).is_none());
    drop(first);
    assert!(Writer::start(recording(dir.path())).is_some());
    let after = |before, is_written| {
        let before = Duration::from_secs(before);
        crate::writer::retry_after(before, Duration::ZERO, is_written).as_secs()
    };
    assert_eq!(
        [after(4, false), after(300, false), after(300, true)],
        [8, 300, 1]
    );
}

/// If this fails, decide in `hidden::of_field` whether the new field may have a secret. Then add it
/// to `texts.txt`.
#[test]
fn every_field_with_text_was_reviewed() {
    let reviewed: BTreeSet<&str> = include_str!("texts.txt").split_whitespace().collect();
    let schemas = [
        include_str!("../../../core/src/base/wire/schema.txt"),
        include_str!("../../../core/apps/schema.txt"),
        include_str!("../../../core/jobs/schema.txt"),
        include_str!("../../../core/jobs/queue/schema.txt"),
    ];
    let mut owner = "";
    let mut count = 0;
    for line in schemas.into_iter().flat_map(str::lines) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["struct" | "enum", name] => owner = name,
            [field, shape] if shape.split(['<', ',', '>']).any(|part| part == "text") => {
                let name = format!("{owner}.{}", field.trim_end_matches('?'));
                assert!(reviewed.contains(name.as_str()), "{name} is not reviewed");
                count += 1;
            }
            _ => {}
        }
    }
    assert!(count > 200, "{count}");
}

#[test]
fn a_frame_never_changes_and_a_cut_is_no_damage() {
    let bytes = frame(format::END, b"stopped");
    assert_eq!(
        bytes,
        b"TPRE\x07\x00\x00\x00\xec\x48\xa6\xa6\x56\x5c\xff\x3astopped"
    );
    let read = |mut bytes: &[u8]| read_frame(&mut bytes).unwrap().0;
    for at in 1..bytes.len() {
        assert_eq!(read(&bytes[..at]), Next::Cut);
        assert_eq!(read(&[&bytes[..at], &[0; 64]].concat()), Next::Cut);
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x80;
        assert_eq!(read(&damaged), Next::Damaged);
    }
}

#[test]
fn a_directory_keeps_its_size_and_leaves_the_reserve_to_the_journal() {
    let dir = tempfile::tempdir().unwrap();
    let mut directory = Directory::new(dir.path().to_owned(), 10_000);
    let bytes = || {
        list(dir.path())
            .unwrap()
            .iter()
            .map(|one| one.bytes)
            .sum::<u64>()
    };
    directory.reserved = 0;
    for _ in 0..20 {
        directory.begin(1, b"{}");
        directory.end_state(true);
        while !directory.is_segment_full(0) {
            directory.write(format::STEPS, &[1; 100]).unwrap();
            assert!(bytes() <= 10_000);
        }
    }
    let oldest = list(dir.path()).unwrap()[0].number;
    let mode = Listed::path(dir.path(), oldest)
        .metadata()
        .unwrap()
        .permissions();
    assert!(oldest > 1 && bytes() > 8_000 && mode.mode() & 0o777 == 0o600);

    directory.begin(1, b"{}");
    assert_eq!(
        directory.write(format::STATE, &[1; 4_000]),
        None,
        "{TOO_SMALL}"
    );
    assert!(
        frames(dir.path())
            .iter()
            .all(|(_, payload)| payload.len() < 4_000)
    );

    directory.begin(1, b"{}");
    directory.end_state(true);
    directory.reserved = u64::MAX;
    assert_eq!(directory.write(format::STEPS, &[1]), None);
    let (kind, why) = frames(dir.path()).pop().unwrap();
    assert!(kind == format::END && why.starts_with(b"the disk has less"));
    (0..20).for_each(|_| assert!(!directory.has_space()));
    assert_eq!(bytes(), 0);
}

#[test]
fn a_state_that_has_grown_is_copied_later() {
    let dir = tempfile::tempdir().unwrap();
    let mut directory = Directory::new(dir.path().to_owned(), 24_000);
    directory.reserved = 0;
    directory.begin(1, b"{}");
    directory.end_state(true);
    directory.write_steps(&[1; 4_000], b"{}").unwrap();
    assert!(directory.is_segment_full(0) && !directory.is_segment_full(1_500));
    directory.write_steps(&[2; 4_000], b"{}").unwrap();
    assert!(directory.is_segment_full(1_000_000));
    let last = [
        (format::STEPS, vec![2; 4_000]),
        (format::STRETCH, b"{}".to_vec()),
    ];
    assert!(frames(dir.path()).ends_with(&last));
}

#[test]
fn the_cache_of_fields_hides_what_the_rules_hide() {
    // There are far more pairs than slots. `uri` and `uris` begin at the same address.
    let names = include_str!("texts.txt").split_whitespace();
    let (owners, mut fields): (Vec<_>, Vec<_>) =
        names.filter_map(|name| name.split_once('.')).unzip();
    let uris = "uris";
    fields.extend([&uris[..3], uris]);
    let mut cache = FieldCache::new();
    for owner in owners {
        for field in fields.iter().flat_map(|field| [*field; 2]) {
            let hidden = of_field(owner, field);
            assert_eq!(cache.of_field(owner, field), hidden, "{owner}.{field}");
        }
    }
}

#[test]
fn a_disk_that_hangs_causes_a_gap_and_no_wait() {
    let dir = tempfile::tempdir().unwrap();
    let writer = Writer::start(recording(dir.path())).unwrap();
    let (release, hang) = mpsc::channel::<()>();
    let (entered, has_entered) = mpsc::channel();
    writer.begin(Box::new(move |_| {
        entered.send(()).unwrap();
        hang.recv().map_err(|_| crate::pack::Refused)
    }));
    has_entered.recv().unwrap();
    let step = vec![1; 20 << 20];
    assert!(writer.add(&step[..10], &mut Stretch::default()).0);
    assert!(
        !writer
            .add(&[&step[..], &step].concat(), &mut Stretch::default())
            .0
    );
    release.send(()).unwrap();
    tepui_harness::until("a new segment is due", || {
        writer.needs_state().then_some(())
    });
    let (kind, why) = frames(dir.path()).pop().unwrap();
    assert!(kind == format::END && why.starts_with(b"the disk was too slow"));
}

#[derive(Clone)]
struct Fragile;

impl Machine for Fragile {
    type Input = u32;
    type Effect = ();

    fn handle(&mut self, _: Now, input: u32, _: &mut Outbox<()>) {
        assert_ne!(input, 13);
    }

    fn deadline(&self) -> Option<Time> {
        None
    }
}

impl Driven for Fragile {
    const EFFECTS_MAX: usize = 1;

    fn tick() -> u32 {
        0
    }
}

impl Recorded for Fragile {
    const ACTIVE: &'static str = format::LEADS;

    fn pack(&self, _: &mut Packer) -> Packed {
        Ok(())
    }

    fn pack_effect((): &(), _: &mut Packer) -> Packed {
        Ok(())
    }

    fn line((): &()) -> Option<&dyn ToString> {
        None
    }

    fn is_active(&self) -> bool {
        false
    }

    fn gauges(&self) -> Vec<(&'static str, usize)> {
        Vec::new()
    }
}

impl Ports<Fragile> for Fragile {
    fn perform(&mut self, _: Now, (): ()) -> ControlFlow<Ended> {
        ControlFlow::Continue(())
    }
}

#[test]
fn the_input_at_which_a_node_panics_is_recorded() {
    let dir = tempfile::tempdir().unwrap();
    let ended = std::panic::catch_unwind(|| {
        let ports = Tapped::new(Fragile, Some(recording(dir.path())));
        let mut node = NodeLoop::new(Fragile, ports);
        let _ = node.start(Now::default());
        node.handle(Now::default(), 13)
    });
    assert!(ended.is_err());
    let steps = || {
        frames(dir.path())
            .into_iter()
            .find(|(kind, _)| *kind == format::STEPS)
    };
    let mut step = Unpacker::new(tepui_harness::until("the step is written", steps).1);
    assert_eq!(
        step.unpack(),
        Ok((Now::default(), 13_u32, 0_u8, 0_u8, Ending::Panicked))
    );
}
