//! `tepui images`: the images that the cluster keeps.

mod archive;
mod local;
mod upload;

pub use local::Tool;

use super::confirm;
use super::routing::{write_json, write_problems, write_table};
use super::steps::failed;
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{Shown, refuse_before_subcommand};
use crate::session::{Session, encoded};
use crate::table::Cell;
use crate::text::{Tone, age, bytes, plain};
use archive::Archive;
use clap::{Args, Subcommand};
use serde_json::json;
use std::fs::File;
use std::path::PathBuf;
use tepui_api::oci::PushedName;
use tepui_api::routes::images::{Images, RemovedImage};
use tepui_api::schedulers::images::{Image, LISTED_MAX, Reference};
use tepui_api::time::Moment;
use tepui_core::access::ImageName;

/// The length of `sha256:` and the twelve digits that Docker shows too.
const SHORT_DIGEST: usize = 19;

/// Flags of `tepui images`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
struct ListFlags {
    /// List only the images of this group or app, such as /shop or tepui.internal/shop/web.
    #[arg(value_name = "GROUP|IMAGE")]
    group: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// List the images, their copies, and what uses them.
    List(ListFlags),
    /// Push a local image or an archive to the cluster, and print its name for definitions.
    ///
    /// Only the layers that the cluster lacks are sent. The command ends once two hosts have the
    /// image. It requires the permission to deploy the app that has the image's name.
    Push(Push),
    /// Remove a tag, or by its digest an image with all its tags. An image that is in use stays.
    Remove {
        /// Such as shop/web:v7, shop/web@sha256:DIGEST, or with the start of the digest.
        image: String,
        /// Skip the confirmation prompt. A protected context also requires --context.
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Clone, Debug, Args)]
struct Push {
    /// The name in the cluster, such as shop/web:v7. Without a tag, the tag is latest.
    name: String,
    /// The local image, or with --file one of the archive's images [default: NAME].
    #[arg(long, value_name = "IMAGE")]
    from: Option<String>,
    /// Read the output of `docker save`, or an OCI archive. Use - for standard input.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The program that has the local image [default: TEPUI_BUILDER, or the first of docker, podman
    /// and buildah that is installed].
    #[arg(long, value_name = "PROGRAM", conflicts_with = "file")]
    builder: Option<String>,
    /// Skip the confirmation prompt of a protected context. Also requires --context.
    #[arg(short, long)]
    yes: bool,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let Some(verb) = &flags.verb else {
        return list(session, &flags.list);
    };
    refuse_before_subcommand(&flags.list)?;
    match verb {
        Verb::List(flags) => list(session, flags),
        Verb::Push(flags) => push(session, flags),
        Verb::Remove { image, yes } => remove(session, image, *yes),
    }
}

fn read(session: &mut Session<'_, '_>, group: &str) -> Result<Vec<Image>, Failure> {
    let mut images = Vec::new();
    let mut next = Some(0);
    while let Some(offset) = next {
        let query = format!("group={}&offset={offset}", encoded(group));
        let page: Images = session.view(&format!("images?{query}&limit={LISTED_MAX}"))?;
        images.extend(page.items);
        next = page.next.filter(|next| *next > offset);
    }
    Ok(images)
}

fn list(session: &mut Session<'_, '_>, flags: &ListFlags) -> Result<(), Failure> {
    let name = ImageName::of(flags.group.as_deref().unwrap_or_default());
    let mut print = |session: &mut Session<'_, '_>, is_json: bool| {
        let mut images = read(session, name.cluster_path().unwrap_or(name.repository))?;
        images.retain(|image| match (name.digest, name.tag) {
            (Some(digest), _) => image.digest.starts_with(digest),
            (None, Some(tag)) => image.tags.iter().any(|own| own == tag),
            (None, None) => true,
        });
        if !is_json {
            return write(session, &images);
        }
        images.iter().try_for_each(|image| {
            let mut row = json!(image);
            row["id"] = json!(format!("{}@{}", image.name, image.digest));
            write_json(session, &row)
        })
    };
    flags.shown.list(session, flags.json, &["id"], &mut print)
}

fn write(session: &mut Session<'_, '_>, images: &[Image]) -> Result<(), Failure> {
    if images.is_empty() {
        session.hint(format_args!(
            "There are no such images. To push one: tepui images push shop/web:v1"
        ));
        return Ok(());
    }
    let now = session.now();
    let titles = [
        "IMAGE", "TAGS", "DIGEST", "SIZE", "AGE", "COPIES", "USED BY",
    ];
    write_table(session, titles, images.iter().map(|image| row(image, now)))?;
    let problems = images.iter().filter_map(|image| {
        let why = image.copies.failure.as_ref()?;
        Some(format!("{}@{}: {why}", image.name, short(&image.digest)))
    });
    write_problems(session, &Vec::from_iter(problems))
}

fn short(digest: &str) -> &str {
    digest.get(..SHORT_DIGEST).unwrap_or(digest)
}

fn row(image: &Image, now: Moment) -> [Cell; 7] {
    let names = |names: &[String]| match names.len() {
        0 => Cell::new("-", Tone::Quiet),
        1..=3 => Cell::from(names.join(", ")),
        count => Cell::from(format!("{} and {} more", names[..3].join(", "), count - 3)),
    };
    let copies = &image.copies;
    let mut places = copies.hosts.clone();
    if image.backed_up == Some(true) {
        places.push("backup".into());
    }
    let copies = match copies.hosts.len() {
        count if count >= copies.wanted.max(1) => Cell::from(places.join(", ")),
        count => {
            places.push(format!("{} missing", copies.wanted.max(1) - count));
            Cell::new(places.join(", "), Tone::Warning)
        }
    };
    [
        Cell::from(&image.name),
        names(&image.tags),
        Cell::from(short(&image.digest).to_owned()),
        Cell::from(bytes(image.bytes)),
        Cell::from(age(now.since(image.created_at))),
        copies,
        names(&image.used_by),
    ]
}

fn push(session: &mut Session<'_, '_>, flags: &Push) -> Result<(), Failure> {
    let name = PushedName::parse(&flags.name).map_err(Failure::usage)?;
    let tag = match name.reference {
        None => String::from("latest"),
        Some(Reference::Tag(tag)) => tag,
        Some(Reference::Digest(_)) => {
            let why = "an image's digest follows from its content: name a tag instead";
            return Err(Failure::usage(why));
        }
    };
    let whole = Reference::Tag(tag.clone()).name_in(&name.repository);
    if session.target.is_protected {
        confirm(session, format!("Push {whole}?"), flags.yes)?;
    }
    let (file, source) = match &flags.file {
        Some(path) => (archive::open(path), path.display().to_string()),
        None => {
            let local = flags.from.as_deref().unwrap_or(flags.name.trim_prefix('/'));
            let advice = "install one, or give an archive with --file";
            let tool = Tool::find(flags.builder.as_deref(), advice)?;
            (tool.save(local), local.to_owned())
        }
    };
    let unreadable = |why: &dyn std::fmt::Display| failed(format!("cannot read {source}: {why}"));
    let file = file.map_err(|why| unreadable(&why))?;
    let wanted = flags.file.as_ref().and(flags.from.as_deref());
    let image = Archive::read(file, wanted).map_err(|why| unreadable(&why))?;
    let digest = upload::push(session, &image, &name.repository, Some(&tag))?;
    session.say(format_args!("{whole}@{digest}"))
}

/// Pushes the output of [`Tool::save`] without a tag, and returns the image's digest.
pub fn push_saved(
    session: &mut Session<'_, '_>,
    saved: File,
    repository: &str,
) -> Result<String, Failure> {
    let image = Archive::read(saved, None);
    let image = image.map_err(|why| failed(format!("cannot read the built image: {why}")))?;
    upload::push(session, &image, repository, None)
}

fn remove(session: &mut Session<'_, '_>, image: &str, yes: bool) -> Result<(), Failure> {
    let mut image = image.to_owned();
    let name = ImageName::of(&image);
    // Lists show only the start of a digest.
    if let Some(start) = name.digest.filter(|start| start.len() >= SHORT_DIGEST) {
        let repository = PushedName::parse(name.repository)
            .map_err(Failure::usage)?
            .repository;
        let start = Reference::Digest(start.into()).name_in(&repository);
        let all = read(session, &repository)?.into_iter();
        let all = all.map(|one| format!("{}@{}", one.name, one.digest));
        if let [only] = &Vec::from_iter(all.filter(|one| one.starts_with(&start)))[..] {
            image.clone_from(only);
        }
    }
    let name = PushedName::parse(&image).map_err(Failure::usage)?;
    let Some(reference) = name.reference else {
        let why = "name the tag or the digest to remove, as in shop/web:v7";
        return Err(Failure::usage(why));
    };
    let image = reference.name_in(&name.repository);
    confirm(session, format!("Remove {image}?"), yes)?;
    let request = json!({ "image": image }).to_string();
    let removed: RemovedImage = session.post("images/remove", &request)?;
    session.say(format_args!("{}", plain(&removed.done)))
}
