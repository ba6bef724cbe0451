//! Small stand-ins for the programs that the sample app definitions run, and a separate network in
//! which these stand-ins run.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use tepui_testkit::registry::{Builder, Registry, run};

/// The agent addresses that the sample definitions use.
pub const HOSTS: [&str; 2] = ["10.23.85.233", "10.23.85.234"];

/// A script that serves a web page until `/cgi-bin/break` is requested, which deletes the page.
const BREAKABLE: &str = r"
    echo 2048 > /index.html
    busybox mkdir /cgi-bin
    printf '#!/bin/sh\nbusybox rm /index.html; echo; echo' > /cgi-bin/break
    busybox chmod +x /cgi-bin/break
    exec httpd -f -p 80 -h /";

/// The stand-in images: the name of each image, and the shell script that its entry point runs.
const IMAGES: [(&str, &str); 3] = [
    ("alexwhen/docker-2048", BREAKABLE),
    (
        "tutum/hello-world",
        "echo My hostname is $(hostname) > /index.html; exec httpd -f -p 80 -h /",
    ),
    (
        "docker-registry.qiyi.virtual/yangchengwei/chronos:0.24.0_mesos-0.25",
        "echo \"$@\" > /index.html; exec httpd -f -p 8080 -h /",
    ),
];

/// A fake `java` that takes Jenkins' arguments, and serves a single page.
const JAVA: &str = r#"#!/bin/sh
test "$1 $2 $3" = "-Xmx300m -jar jenkins.war" && test -e jenkins.war || exit 9
echo "Jenkins at $JENKINS_URL" > index.html
exec busybox httpd -f -p "${4#--httpPort=}" -h .
"#;

/// Uploads the stand-in images. Returns pairs of the image name in the samples and its name in the
/// registry.
pub fn images(registry: &Registry, directory: &Path) -> Vec<(&'static str, String)> {
    let programs = directory.join("bin");
    fs::create_dir(&programs).unwrap();
    fs::copy("/usr/bin/busybox", programs.join("busybox")).unwrap();
    for name in ["sh", "hostname", "httpd"] {
        symlink("busybox", programs.join(name)).unwrap();
    }
    let builder = Builder::new();
    builder.insert(&programs, "/bin");
    let push = |(index, (name, script)): (usize, (&'static str, &str))| {
        let entrypoint = ["/bin/sh", "-c", script, "sh"];
        builder.configure(
            &entrypoint
                .map(|part| ["--config.entrypoint", part])
                .concat(),
        );
        let own = format!("stand-in:{index}");
        registry.push(&builder, &own, &[]);
        (name, format!("{}/{own}", registry.address))
    };
    IMAGES.into_iter().enumerate().map(push).collect()
}

/// Writes a fake `java` program and a fake Jenkins archive into `directory`. Returns the archive's
/// path.
pub fn jenkins(directory: &Path) -> String {
    fs::write(directory.join("java"), JAVA).unwrap();
    fs::set_permissions(directory.join("java"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(directory.join("jenkins-on-mesos")).unwrap();
    fs::write(directory.join("jenkins-on-mesos/jenkins.war"), "").unwrap();
    let directory = directory.to_str().unwrap();
    let archive = format!("{directory}/jenkins-on-mesos.tgz");
    run(
        "tar",
        &["-czf", &archive, "-C", directory, "jenkins-on-mesos"],
    );
    archive
}
