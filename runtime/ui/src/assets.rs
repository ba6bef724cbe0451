//! The scripts, styles and icon embedded in the binary. Their directory name contains a hash of
//! their contents, so browsers can cache them forever.

use std::sync::LazyLock;
use tepui_api::Response;

/// The URL prefix of all assets.
pub const DIRECTORY: &str = "/ui/assets/";

/// An embedded file.
struct Asset {
    name: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
}

macro_rules! assets {
    ($($name:literal: $content_type:expr),* $(,)?) => {
        &[$(Asset {
            name: $name,
            content_type: $content_type,
            bytes: include_bytes!(concat!("../assets/", $name)),
        }),*]
    };
}

const SCRIPT: &str = "text/javascript; charset=utf-8";

const ALL: &[Asset] = assets! {
    "style.css": "text/css; charset=utf-8",
    "schedulers.css": "text/css; charset=utf-8",
    "access.css": "text/css; charset=utf-8",
    "app.css": "text/css; charset=utf-8",
    "icon.svg": "image/svg+xml",
    "theme.js": SCRIPT,
    "main.js": SCRIPT,
    "editor.js": SCRIPT,
    "keys.js": SCRIPT,
    "live.js": SCRIPT,
    "log.js": SCRIPT,
    "login.js": SCRIPT,
    "map.js": SCRIPT,
    "screen.js": SCRIPT,
    "search.js": SCRIPT,
    "session.js": SCRIPT,
    "settings.js": SCRIPT,
    "tail.js": SCRIPT,
    "terminal.js": SCRIPT,
    "times.js": SCRIPT,
};

/// The assets' directory, whose name contains an FNV-1a hash of all files. If any file changes, all
/// of them get new URLs, so a page never mixes scripts from two versions.
static CURRENT: LazyLock<String> = LazyLock::new(|| {
    let bytes = ALL
        .iter()
        .flat_map(|asset| asset.name.bytes().chain(asset.bytes.iter().copied()));
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{DIRECTORY}{hash:016x}")
});

/// The URL prefix under which pages load this version's assets.
#[must_use]
pub fn directory() -> &'static str {
    &CURRENT
}

/// Serves a path under [`DIRECTORY`]. Assets reveal nothing about the cluster, so they require no
/// permission.
pub(crate) fn answer(path: &str) -> Response {
    let (hash, name) = path.split_once('/').unwrap_or(("", path));
    let Some(asset) = ALL.iter().find(|asset| asset.name == name) else {
        return Response::new(
            404,
            "text/plain; charset=utf-8",
            &b"There is no such file.\n"[..],
        );
    };
    // Allow caching only if the URL has this version's hash. A page from another version may
    // request its own assets, and this version's files must not be cached under those URLs.
    let is_current = CURRENT.ends_with(hash) && !hash.is_empty();
    let keep = if is_current {
        "public, max-age=31536000, immutable"
    } else {
        "no-store"
    };
    Response::new(200, asset.content_type, asset.bytes).with("cache-control", keep)
}
