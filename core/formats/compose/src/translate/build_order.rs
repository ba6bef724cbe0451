//! Orders builds, so that an image exists before the builds that start from it.

use super::{Context, Draft};
use crate::project::Build;
use std::collections::{BTreeMap, BTreeSet};

/// A longer text is no image's name.
const NAME_BYTES_MAX: usize = 512;

/// Sorts by `depends_on`, as Compose does, and by the Dockerfiles. Sets [`Build::bases`].
pub(super) fn sorted(builds: &[Build], drafts: &[Draft], cx: &Context<'_>) -> Vec<Build> {
    let ids = BTreeMap::from_iter(drafts.iter().map(|draft| draft.id.as_str()).zip(0..));
    let awaited = Vec::from_iter(drafts.iter().map(|draft| {
        let names = draft.app["dependsOn"].as_object().into_iter().flatten();
        BTreeSet::from_iter(names.filter_map(|(id, _)| ids.get(id.as_str()).copied()))
    }));
    let mut of_app = BTreeMap::new();
    let mut of_tag = BTreeMap::new();
    for (index, build) in builds.iter().enumerate() {
        of_app.extend(build.apps.iter().map(|app| (*app, index)));
        of_tag.extend(build.tags.iter().map(|tag| (short(tag), index)));
    }
    let bases = Vec::from_iter(builds.iter().map(|build| {
        // The builder reports a Dockerfile that cannot be read.
        let read = || cx.scope.text(build.dockerfile.as_ref()?).ok();
        let text = build.inline.clone().or_else(read).unwrap_or_default();
        let names = images_in(&text, &build.flags);
        BTreeSet::from_iter(
            names
                .iter()
                .filter_map(|name| of_tag.get(short(name)).copied()),
        )
    }));
    // The Dockerfiles come last, so that they prevail where `depends_on` contradicts them.
    let apps = dependencies_first(0..drafts.len(), &awaited);
    let order = dependencies_first(
        apps.iter().filter_map(|app| of_app.get(app).copied()),
        &bases,
    );
    let positions = BTreeMap::from_iter(order.iter().copied().zip(0..));
    Vec::from_iter(order.iter().map(|index| {
        // In a cycle, the first build starts from the image that its builder already has.
        let own = bases[*index].iter().map(|base| positions[base]);
        Build {
            bases: own.filter(|base| *base < positions[index]).collect(),
            ..builds[*index].clone()
        }
    }))
}

/// The name without what builders add by default.
fn short(image: &str) -> &str {
    let image = image.trim_prefix("docker.io/").trim_prefix("library/");
    image.trim_prefix("localhost/").trim_suffix(":latest")
}

/// Keeps the order of `nodes`, except that each comes after those to which it has `edges`.
fn dependencies_first(nodes: impl Iterator<Item = usize>, edges: &[BTreeSet<usize>]) -> Vec<usize> {
    fn visit(node: usize, edges: &[BTreeSet<usize>], seen: &mut [bool], order: &mut Vec<usize>) {
        if !std::mem::replace(&mut seen[node], true) {
            for next in &edges[node] {
                visit(*next, edges, seen, order);
            }
            order.push(node);
        }
    }
    let mut seen = vec![false; edges.len()];
    let mut order = Vec::new();
    for node in nodes {
        visit(node, edges, &mut seen, &mut order);
    }
    order
}

/// The images that a Dockerfile names in `FROM`, `COPY --from` and `RUN --mount`.
fn images_in(dockerfile: &str, flags: &[String]) -> BTreeSet<String> {
    let given = flags.iter();
    let given = given.filter_map(|flag| flag.strip_prefix("--build-arg=")?.split_once('='));
    let mut arguments = BTreeMap::from_iter(given.map(|(name, value)| (name, value.to_owned())));
    let mut stages = BTreeSet::new();
    let mut images = BTreeSet::new();
    let joined = dockerfile.replace("\\\r\n", "").replace("\\\n", "");
    for line in joined.lines() {
        let mut words = line.split_whitespace();
        let instruction = words.next().unwrap_or_default().to_ascii_uppercase();
        let (options, rest): (Vec<&str>, Vec<&str>) = words.partition(|one| one.starts_with("--"));
        let mut named = Vec::new();
        match instruction.as_str() {
            "ARG" => {
                for (name, value) in rest.iter().filter_map(|word| word.split_once('=')) {
                    let value = expanded(value, &arguments);
                    arguments.entry(name).or_insert(value);
                }
            }
            "FROM" => named.extend(rest.first().copied()),
            "COPY" | "RUN" => {
                let settings = options.iter().flat_map(|option| option.split(','));
                named.extend(settings.filter_map(|setting| {
                    let setting = setting.trim_prefix("--mount=").trim_prefix("--");
                    setting.strip_prefix("from=")
                }));
            }
            _ => {}
        }
        let named = named.iter().map(|name| expanded(name, &arguments));
        images.extend(named.filter(|name| !stages.contains(name)));
        if let ("FROM", [_, _, stage]) = (instruction.as_str(), &rest[..]) {
            stages.insert(stage.to_ascii_lowercase());
        }
    }
    images
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-DEFAULT}`, and removes quotes.
fn expanded(word: &str, arguments: &BTreeMap<&str, String>) -> String {
    let mut pieces = word.trim_matches(['"', '\'']).split('$');
    let mut text = String::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let (name, rest) = match piece.strip_prefix('{') {
            Some(piece) => piece.split_once('}').unwrap_or((piece, "")),
            None => {
                let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
                piece.split_at(end.unwrap_or(piece.len()))
            }
        };
        let (name, default) = name.split_once(":-").unwrap_or((name, ""));
        let value = match arguments.get(name) {
            Some(value) if !value.is_empty() => value,
            _ => default,
        };
        if text.len() + value.len() > NAME_BYTES_MAX {
            return String::new();
        }
        text.extend([value, rest]);
    }
    text
}

#[test]
fn a_dockerfile_names_images_but_not_its_own_stages() {
    let dockerfile = "ARG TAG=1 BASE=\"a\"\n# FROM comment\nfrom --platform=x \\\n \
                      ${BASE}:$TAG AS One\nFROM one\nCOPY --from=${NONE:-b} x y\n\
                      RUN --mount=type=bind,from=c true";
    let images = images_in(dockerfile, &["--build-arg=TAG=2".into()]);
    assert_eq!(Vec::from_iter(images), ["a:2", "b", "c"]);
}
