//! Small stand-in images that respond like the real images in the sample definitions.

use crate::images::programs;
use crate::installed::{Builder, Registry};
use std::path::Path;

/// The private registry that one sample definition uses. The others use Docker Hub.
const OTHER_REGISTRY: &str = "docker-registry.qiyi.virtual/";

/// Pairs of an image's name and the shell command that its entrypoint runs.
const SERVERS: [(&str, &str); 3] = [
    (
        "alexwhen/docker-2048:latest",
        "echo 2048 > /index.html; exec httpd -f -p 80 -h /",
    ),
    (
        "tutum/hello-world:latest",
        "echo My hostname is $(hostname) > /index.html; exec httpd -f -p 80 -h /",
    ),
    (
        "yangchengwei/chronos:0.24.0_mesos-0.25",
        "echo \"$@\" > /index.html; exec httpd -f -p 8080 -h /",
    ),
];

/// Uploads all images. `samples` is the directory of the definitions.
pub fn push(registry: &Registry, samples: &Path) {
    let builder = Builder::new();
    builder
        .insert(programs().path(), "/bin")
        .insert(&samples.join("hello-chronos.sh"), "/hello-chronos.sh")
        .configure(&["--config.cmd", "/hello-chronos.sh"]);
    registry.push(&builder, "mesos-in-action/hello-chronos:v1", &[]);
    for (name, script) in SERVERS {
        let entrypoint = ["/bin/sh", "-c", script, "sh"];
        let flags = entrypoint
            .iter()
            .flat_map(|part| ["--config.entrypoint", part]);
        builder.configure(&flags.collect::<Vec<_>>());
        registry.push(&builder, name, &[]);
    }
}

/// Maps an image name from a definition to its stand-in in the test's registry.
pub fn in_registry(registry: &Registry, image: &str) -> String {
    let name = image.trim_start_matches(OTHER_REGISTRY);
    format!("{}/{name}", registry.address)
}
