//! Writes to standard output. Its reader may close the pipe early, as in `tepui plan fit | head`.

use std::fmt::Arguments;
use std::io::{self, ErrorKind, Write};
use std::process::exit;

/// The exit status that shells report for a process ended by a closed pipe (128 + SIGPIPE).
const EXIT_UNREAD: i32 = 128 + 13;

/// The exit status when writing the output fails for any reason other than a closed pipe, such as a
/// full disk.
const EXIT_UNWRITTEN: i32 = 1;

/// Writes text without adding a newline.
pub fn text(text: Arguments<'_>) {
    match io::stdout().lock().write_fmt(text) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => exit(EXIT_UNREAD),
        Err(error) => {
            eprintln!("tepui: cannot write the output: {error}");
            exit(EXIT_UNWRITTEN);
        }
    }
}

/// Writes `text` and a newline to standard output.
pub fn line(text: Arguments<'_>) {
    self::text(format_args!("{text}\n"));
}

/// Writes one line that may contain user input. Control characters are replaced, so the input
/// cannot break the line or control the terminal.
pub fn sentence(text: &str) {
    line(format_args!("{}", crate::plain(text)));
}

/// Like `println!`, but exits quietly when the reader has closed the pipe.
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => {
        $crate::say::text(format_args!("{}\n", format_args!($($text)*)))
    };
}

/// Like `print!`, but exits quietly when the reader has closed the pipe.
#[macro_export]
macro_rules! say_part {
    ($($text:tt)*) => { $crate::say::text(format_args!($($text)*)) };
}
