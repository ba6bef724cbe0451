//! Clusters created by `tepui init`: authentication, permissions and secrets.
mod transport;

mod agent;
mod init;
mod peers;

mod app_pages;
mod authority;
mod ci_token;
mod clients;
mod commands;
mod company_ca;
mod daily;
mod first_start;
mod following;
mod forms;
mod gate;
mod hosts;
mod lockout;
mod marked_hosts;
mod openapi;
mod queue;
mod rotation;
mod secrets;
mod trust;
mod views;
mod web_ui;

/// Reads a file, and unmasks any journal or backup records in it. The mask would hide a secret from
/// a plain search, but not from an attacker.
fn unmasked(path: &std::path::Path) -> Vec<u8> {
    let mut bytes = std::fs::read(path).unwrap_or_default();
    let mut start = 0;
    while bytes.get(start + 4..start + 8) == Some(b"TPJ1") {
        let number = u64::from_le_bytes(bytes[start + 8..start + 16].try_into().unwrap());
        // Unmask the record by sealing it again: applying the journal's mask a second time removes
        // it.
        start = tepui_core::journal::seal(&mut bytes, start, 0, number, 0);
    }
    // Stop at the megabytes of zeros that pad the end of a journal.
    if bytes[start..] == vec![0; bytes.len() - start] {
        bytes.truncate(start);
    }
    bytes
}
