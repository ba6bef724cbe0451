//! Runs the commands against a sample cluster, without a network: `cargo run -p tepui-commands
//! --example offline -- tasks --state failed`. The variable `TEPUI_SAMPLE` selects the sample
//! cluster, which is `small` by default.

#[path = "../tests/commands/world.rs"]
#[allow(dead_code, reason = "most of it is for tests")]
mod world;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use tepui_api::sample::Size;
use tepui_commands::Screen;

fn main() -> ExitCode {
    let wanted = std::env::var("TEPUI_SAMPLE").unwrap_or_else(|_| "small".to_string());
    let mut sizes = Size::ALL.into_iter();
    let size = sizes.find(|size| format!("{size:?}").to_lowercase() == wanted);
    let mut place = world::Place::new(size.unwrap_or(Size::Small));
    if io::stdout().is_terminal() {
        let columns = std::env::var("COLUMNS")
            .ok()
            .and_then(|columns| columns.parse().ok());
        place.screen = Some(Screen {
            columns: columns.unwrap_or(100),
            rows: 30,
        });
        place.has_colour = std::env::var_os("NO_COLOR").is_none();
    }
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (code, errors) = place.run_into(&words, &mut io::stdout().lock());
    let _ = write!(io::stderr(), "{errors}");
    ExitCode::from(code)
}
