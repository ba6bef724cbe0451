//! The parts of NVIDIA's driver that programs need: device files, and libraries that match the
//! host's kernel module. This follows NVIDIA's documentation, and is untested on a real GPU.

use super::file_of;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Once;
use tepui_isolation::spec::{Bind, ContainerSpec, Mount};

/// The device for unified memory, without which CUDA does not start. It is not created
/// automatically when a host boots.
const MEMORY: &str = "/dev/nvidia-uvm";

/// The libraries for monitoring, computing and video.
const LIBRARIES: &str = "libcuda libcudadebugger libnvcuvid libnvidia-allocator libnvidia-cfg \
    libnvidia-compiler libnvidia-encode libnvidia-fatbinaryloader libnvidia-gpucomp libnvidia-ml \
    libnvidia-nscq libnvidia-nvvm libnvidia-nvvm70 libnvidia-opencl libnvidia-opticalflow \
    libnvidia-pkcs11 libnvidia-pkcs11-openssl3 libnvidia-ptxjitcompiler libnvidia-tileiras";

const PROGRAMS: [&str; 4] = [
    "nvidia-cuda-mps-control",
    "nvidia-cuda-mps-server",
    "nvidia-debugdump",
    "nvidia-smi",
];

/// The directories inside a container in which NVIDIA's images expect the driver's libraries and
/// programs, each with the environment variables that list it. Compilers read `LIBRARY_PATH`, for
/// example when Triton links a kernel with `libcuda`.
const INSIDE: [(&[&str], &str); 2] = [
    (
        &["LD_LIBRARY_PATH", "LIBRARY_PATH"],
        "/usr/local/nvidia/lib64",
    ),
    (&["PATH"], "/usr/local/nvidia/bin"),
];

/// Creates the device files of the GPUs that the kernel module has found. Does nothing after the
/// first call.
pub(super) fn make_devices() {
    static MADE: Once = Once::new();
    MADE.call_once(|| {
        let gpus = fs::read_dir("/proc/driver/nvidia/gpus")
            .into_iter()
            .flatten()
            .flatten();
        let texts = gpus.filter_map(|gpu| fs::read_to_string(gpu.path().join("information")).ok());
        let numbers = texts.filter_map(|text| {
            let minor = text
                .lines()
                .find_map(|line| line.strip_prefix("Device Minor:"))?;
            minor.trim().parse::<u32>().ok()
        });
        for number in numbers {
            // 255 is the minor number of `/dev/nvidiactl`.
            make(&file_of(number), &["-c", &number.to_string(), "-c", "255"]);
        }
        if !super::numbers().is_empty() {
            make(Path::new(MEMORY), &["-u", "-c", "0"]);
        }
    });
}

fn make(device: &Path, arguments: &[&str]) {
    if device.exists() {
        return;
    }
    // Ignore the result: the existence of the device file shows whether this worked.
    let _ = Command::new("nvidia-modprobe")
        .args(arguments)
        .stdin(Stdio::null())
        .status();
    if !device.exists() {
        tracing::warn!(
            "{} is missing, so CUDA cannot start in tasks: run `nvidia-modprobe {}` as root",
            device.display(),
            arguments.join(" ")
        );
    }
}

/// Mounts the host's driver in a container with an image. The files are looked up each time,
/// because their names change with an upgrade of the driver.
pub(in crate::container) fn add_driver(spec: &mut ContainerSpec) {
    let libraries = libraries();
    if !libraries.contains_key("libcuda.so.1") {
        tracing::warn!(
            "images get no libcuda.so.1, because this host has none: install NVIDIA's driver"
        );
    }
    let programs = PROGRAMS.into_iter().filter_map(|name| {
        let directories = ["/usr/bin", "/usr/local/bin"].map(Path::new).into_iter();
        let mut paths =
            directories.filter_map(|directory| directory.join(name).canonicalize().ok());
        Some((name.to_owned(), paths.next()?))
    });
    for ((variables, directory), files) in INSIDE.into_iter().zip([libraries, programs.collect()]) {
        if files.is_empty() {
            continue;
        }
        spec.mounts.extend(files.into_iter().map(|(name, source)| {
            Mount::Bind(Bind {
                source,
                target: Path::new(directory).join(name),
                read_only: true,
                ..Bind::default()
            })
        }));
        for variable in variables {
            append(&mut spec.program.environment, variable, directory);
        }
    }
}

fn append(environment: &mut Vec<(String, String)>, variable: &str, directory: &str) {
    // Add the directory to the variable's last occurrence, because the last value wins if a
    // variable is set more than once.
    match environment.iter_mut().rfind(|(name, _)| name == variable) {
        Some((_, value)) if value.split(':').any(|one| one == directory) => {}
        Some((_, value)) if !value.is_empty() => *value = format!("{value}:{directory}"),
        _ => environment.push((variable.to_owned(), directory.to_owned())),
    }
}

/// The files of the driver's libraries, by all their names.
fn libraries() -> BTreeMap<String, PathBuf> {
    let of_debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let directories = [
        &format!("{of_debian}/nvidia/current"),
        &of_debian,
        "/usr/lib64",
        "/usr/lib",
    ];
    // Read the directories in reverse order. If two have a library with the same name, the one from
    // the directory that is listed first is then inserted last, and wins.
    let files = directories
        .into_iter()
        .rev()
        .filter_map(|directory| fs::read_dir(directory).ok());
    let found = files.flatten().flatten().filter_map(|file| {
        let name = file.file_name().into_string().ok()?;
        let (stem, _) = name.split_once(".so")?;
        LIBRARIES.split(' ').find(|known| *known == stem)?;
        let path = file.path().canonicalize().ok()?;
        has_64_bits(&path).then_some((name, path))
    });
    let mut libraries: BTreeMap<String, PathBuf> = BTreeMap::new();
    libraries.extend(found);
    // A linker needs this name for `-lcuda`. Some distributions have it only in a separate package.
    if let Some(cuda) = libraries.get("libcuda.so.1").cloned() {
        libraries.entry(String::from("libcuda.so")).or_insert(cuda);
    }
    libraries
}

/// Whether a library is a 64-bit one. Its directory does not tell, because some hosts keep their
/// 32-bit libraries in `/usr/lib`.
fn has_64_bits(path: &Path) -> bool {
    let mut start = [0; 5];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == *b"\x7fELF\x02"
}
