//! Turns the names of tasks and frameworks into parts of DNS names, as mesos-dns does.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

pub const LABEL_BYTES_MAX: usize = 63;

/// Converts a name to one DNS label by RFC 1123. Dots and underscores become hyphens, and other
/// special characters are dropped. The result may be empty.
pub fn label(name: &str) -> String {
    let convert = |letter: char| match letter {
        '-' | '.' | '_' => Some('-'),
        _ => (letter.is_ascii_alphanumeric()).then(|| letter.to_ascii_lowercase()),
    };
    let all: String = name.chars().filter_map(convert).collect();
    let start = all.trim_start_matches('-');
    let cut = &start[..start.len().min(LABEL_BYTES_MAX)];
    cut.trim_end_matches('-').to_owned()
}

/// Converts `name` to a DNS name: each part between dots is converted with [`label`], and empty
/// labels are dropped.
pub fn dotted(name: &str) -> String {
    let labels = name.split('.').map(label).filter(|label| !label.is_empty());
    labels.collect::<Vec<_>>().join(".")
}

/// The DNS label of one task: its name, a hash of its id, and the end of its agent's id.
pub fn of_task(name: &str, task_id: &str, agent_id: &str) -> String {
    const Z_BASE_32: &[u8; 32] = b"ybndrfg8ejkmcpqxot1uwisza345h769";
    let sum = digest(&SHA1_FOR_LEGACY_USE_ONLY, task_id.as_bytes());
    let bits: usize =
        (sum.as_ref()[..4].iter()).fold(0, |bits, byte| bits << 8 | usize::from(*byte));
    let letter = |index: usize| char::from(Z_BASE_32[bits >> (27 - 5 * index) & 31]);
    let hash: String = (0..5).map(letter).collect();
    let agent = label(agent_id.rsplit('-').next().unwrap_or_default());
    let end = format!("-{hash}-{}", &agent[..agent.len().min(20)]);
    // Truncate the name rather than the suffix, because the suffix distinguishes the tasks.
    let start = &name[..name.len().min(LABEL_BYTES_MAX - end.len())];
    label(&format!("{start}{end}"))
}

/// Whether `name`, given without a final dot, meets the length limits for a name in a DNS message.
pub fn is_valid(name: &str) -> bool {
    let mut labels = name.split('.');
    name.len() <= 253 && labels.all(|label| (1..=LABEL_BYTES_MAX).contains(&label.len()))
}
