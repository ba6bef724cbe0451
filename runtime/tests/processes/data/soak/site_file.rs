//! Translates between the model's file of the site and the definition of a real group.

use super::observe::{list, text};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use tepui_sim_checks::operator::model::{
    AppSpec, MountSpec, OWN_PATH, Owner, SITE, SiteFile, Storage, Usage, VOLUME_NAMES, VolumeSpec,
};

/// The period of all scheduled backups.
pub(super) const BACKUP_PERIOD: &str = "15s";

/// The name within the site, for a full name that is in it.
pub(super) fn name_in_site(full: &Value) -> Option<String> {
    let name = full.as_str()?.strip_prefix(SITE)?.strip_prefix('/')?;
    Some(name.to_owned())
}

/// The app or named volume with this full name, if it is in the site.
pub(super) fn owner(full: &Value) -> Option<Owner> {
    let name = name_in_site(full)?;
    Some(match VOLUME_NAMES.contains(&name.as_str()) {
        true => Owner::Volume(name),
        false => Owner::App(name),
    })
}

/// The path of each volume that the app writes to, with its strongest use of that volume.
fn written_paths(app: &AppSpec) -> Vec<(&str, Usage)> {
    if app.storage == Storage::Own {
        return vec![(OWN_PATH, Usage::WritesAlone)];
    }
    let mut by_volume = BTreeMap::new();
    for mount in app.mounts() {
        if mount.usage > Usage::Reads && app.usage(&mount.volume) == Some(mount.usage) {
            by_volume.insert(&mount.volume, (mount.path.as_str(), mount.usage));
        }
    }
    by_volume.into_values().collect()
}

/// A writer appends a line to `rows` at its start, every second, and when it is stopped. It also
/// locks the volume's directory, so the kernel reveals two writers that must exclude each other.
fn script(app: &AppSpec) -> String {
    let mut script = format!(": {}; ", app.build);
    let mut row = String::from("n=$((n + 1))");
    let paths = written_paths(app);
    for (descriptor, (path, usage)) in (7..).zip(&paths) {
        let mode = if *usage == Usage::Shares { "-s" } else { "-x" };
        write!(
            script,
            "exec {descriptor}<{path}; \
             flock -n {mode} {descriptor} || echo $MESOS_TASK_ID >>{path}/conflicts; "
        )
        .unwrap();
        write!(row, "; echo $MESOS_TASK_ID $n >>{path}/rows").unwrap();
    }
    write!(script, "n=0; row() {{ {row}; }}; row; ").unwrap();
    script.push_str(if app.is_broken {
        "exit 1"
    } else if paths.is_empty() {
        "exec sleep 9999"
    } else {
        "trap 'row; exit' TERM; while :; do sleep 1 7<&- 8<&- & wait $!; row; done"
    });
    script
}

fn write_app(name: &str, spec: &AppSpec, is_on_network: bool) -> Value {
    let mut app = json!({
        "id": name, "cmd": script(spec), "cpus": 0.1, "mem": 32, "instances": spec.instances,
        "maxLaunchDelaySeconds": 5,
        "labels": {
            "BUILD": spec.build.to_string(),
            "BROKEN": spec.is_broken.to_string(),
            "ROUTED": spec.is_routed.to_string(),
        },
    });
    if name == "proxy" {
        app["labels"]["TEPUI_EVERY_AGENT"] = json!("true");
    }
    let mut route = json!({ "domain": format!("{name}.site.test"), "tls": "none" });
    if is_on_network {
        app["networks"] = json!([{ "mode": "container" }]);
        route["port"] = json!(8000);
    } else {
        app["portDefinitions"] = json!([{ "port": 0 }]);
    }
    if spec.is_routed {
        app["publish"] = json!([route]);
    }
    if let Some(host) = &spec.only_on {
        app["constraints"] = json!([["hostname", "IS", host]]);
    }
    match &spec.storage {
        Storage::None => {}
        Storage::Own => {
            app["container"] = json!({ "type": "MESOS", "volumes": [super::super::volume(10)] });
            app["backup"] = json!({ "every": BACKUP_PERIOD });
        }
        Storage::Mounts(mounts) => app["volumes"] = mounts.iter().map(write_mount).collect(),
    }
    app
}

fn write_mount(mount: &MountSpec) -> Value {
    let mut entry = json!({ "volume": mount.volume, "path": mount.path });
    match mount.usage {
        Usage::Reads => entry["readOnly"] = json!(true),
        Usage::Shares => entry["concurrent"] = json!(true),
        Usage::WritesAlone => {}
    }
    entry
}

fn write_volume(name: &str, spec: &VolumeSpec, file: &SiteFile) -> Value {
    let mut volume = json!({});
    if let Some(size) = spec.size_mib {
        volume["size"] = json!(size);
    }
    if spec.has_backups {
        volume["backup"] = json!({ "every": BACKUP_PERIOD });
    }
    if let Some(app) = &spec.backup_app {
        let mounts = file.apps.get(app).map_or(&[][..], AppSpec::mounts);
        let mount = mounts.iter().find(|one| one.volume == name);
        let path = mount.map_or(OWN_PATH, |one| one.path.as_str());
        let command = format!("cat {path}/rows >$TEPUI_BACKUP_DIR/rows || :");
        volume["backup"] = json!({ "every": BACKUP_PERIOD, "app": app, "command": command });
    }
    volume
}

pub(super) fn write(file: &SiteFile, is_on_network: bool) -> Value {
    let mut volumes = Map::new();
    for (name, spec) in &file.volumes {
        volumes.insert(name.clone(), write_volume(name, spec, file));
    }
    let apps = file.apps.iter();
    let apps = Vec::from_iter(apps.map(|(name, app)| write_app(name, app, is_on_network)));
    json!({ "id": SITE, "volumes": volumes, "apps": apps })
}

fn read_storage(app: &Value) -> Storage {
    let mut mounts = Vec::new();
    for entry in list(&app["container"]["volumes"]) {
        let Some(volume) = name_in_site(&entry["external"]["name"]) else {
            return Storage::Own;
        };
        let usage = if entry["mode"] == "RO" {
            Usage::Reads
        } else if entry["external"]["concurrent"] == true {
            Usage::Shares
        } else {
            Usage::WritesAlone
        };
        mounts.push(MountSpec {
            volume,
            path: text(&entry["containerPath"]).unwrap(),
            usage,
        });
    }
    match mounts.is_empty() {
        true => Storage::None,
        false => Storage::Mounts(mounts),
    }
}

/// Reads the group as the scheduler has it, because conversions and rollbacks change it too.
pub(super) fn read(group: &Value) -> SiteFile {
    let mut file = SiteFile::default();
    for (name, volume) in group["volumes"].as_object().into_iter().flatten() {
        let spec = VolumeSpec {
            size_mib: volume["size"].as_u64(),
            has_backups: volume["backup"].is_object(),
            backup_app: name_in_site(&volume["backup"]["app"]),
        };
        file.volumes.insert(name.clone(), spec);
    }
    for app in list(&group["apps"]) {
        let labels = &app["labels"];
        let spec = AppSpec {
            build: labels["BUILD"].as_str().unwrap().parse().unwrap(),
            is_broken: labels["BROKEN"] == "true",
            instances: app["instances"].as_u64().unwrap() as u32,
            is_routed: labels["ROUTED"] == "true",
            only_on: text(&app["constraints"][0][2]),
            storage: read_storage(app),
        };
        file.apps.insert(name_in_site(&app["id"]).unwrap(), spec);
    }
    file
}

/// Adds an app that is the only writer of `volume`.
pub(super) fn add_writer(file: &mut SiteFile, volume: &str) {
    let mount = MountSpec {
        volume: volume.to_owned(),
        path: OWN_PATH.to_owned(),
        usage: Usage::WritesAlone,
    };
    let app = AppSpec {
        build: 0,
        is_broken: false,
        instances: 1,
        is_routed: false,
        only_on: None,
        storage: Storage::Mounts(vec![mount]),
    };
    file.apps.insert(format!("{volume}-writer"), app);
}
