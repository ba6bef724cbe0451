//! Decides which values a recording hides by replacing them with placeholders.
//!
//! All byte strings are hidden, wherever they occur. Text is hidden if [`of_field`] lists its
//! field; a test fails for each new string field until it has been reviewed. A placeholder has the
//! same length as its value, because sizes affect batches and limits. Equal values get equal
//! placeholders.

use std::borrow::Cow;
use std::hash::Hasher;
use tepui_core::rng::{SplitMix64, mix};
use tepui_mesos::{protobuf, v1};

/// The length of a token, the start of a placeholder that identifies its value. The rest of the
/// placeholder is [`FILLER`].
pub const TOKEN_BYTES: usize = 8;
pub const FILLER: u8 = b'*';

/// Values of visible ASCII characters up to this length are permuted instead of hashed, so that
/// different values never get the same token. With a hash cut to two characters, one change in
/// 1,024 would look like no change, and the replay would diverge.
const PERMUTED_BYTES_MAX: usize = 5;

/// Only this many bytes of a hidden value are hashed to create its placeholder token. This limits
/// the time spent on the node's thread.
const HASHED_BYTES_MAX: usize = 64 << 10;

/// Which parts of a value are hidden, in addition to byte strings, which always are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hidden {
    Nothing,
    Texts,
    /// Hides the strings in the second element of each pair, such as the value in a pair of name
    /// and value.
    Values,
    /// The values of labels are hidden, as with `Values`. The value `true` stays visible, because
    /// labels use it to enable features. So do the values of [`is_read_by_scheduler`].
    Labels,
    /// The key of a single label in `Labels`. It is not hidden, but decides about its value.
    LabelKey,
    /// The value of a single label in `Labels`.
    Label,
    /// A URI. Nodes reject URIs with certain characters, so the placeholder for such a URI is
    /// invalid too.
    Uri,
    /// Only the user names and passwords in URLs are hidden.
    Logins,
    /// Only the values that an error message quotes from an app's or job's definition: see
    /// [`without_quotes`].
    Quotes,
    /// Only the query string of a URL path is hidden.
    Query,
    /// An encoded task status. In a scheduler's recording, it is replaced by the result of
    /// [`addresses_only`].
    Status,
    /// Digests of the replicated log. They are hidden because they would let a reader verify a
    /// guess about a record's contents.
    Digests,
    /// Strings that the node derives from hidden values. Checksums leave them out.
    Derived,
}

/// Returns which part of a field's value a recording must hide. `owner` is the name of the struct
/// or variant that has the field.
pub fn of_field(owner: &str, field: &str) -> Hidden {
    // Match on bytes: they compile to a decision tree, while string patterns compile to a chain of
    // comparisons.
    match (field.as_bytes(), owner.as_bytes()) {
        // The arguments of a job's run are also part of its task's ID, which is not hidden. So hide
        // only the logins in them.
        (b"arguments", b"Run") => Hidden::Logins,
        (b"directory", b"Acme") | (b"acme_directory", _) => Hidden::Logins,
        // The scheduler compares the errors of certificate orders, so a replay needs them whole.
        (b"why", b"Failed") => Hidden::Nothing,
        (b"uri", _) => Hidden::Uri,
        (b"environment" | b"env" | b"parameters", _) => Hidden::Values,
        (b"labels", b"App" | b"PodContainer" | b"Port" | b"NamedNetwork") => Hidden::Labels,
        (b"arguments" | b"args" | b"cmd" | b"executor_flags" | b"task_data", _)
        | (b"uris" | b"webui_url" | b"callbacks" | b"body" | b"hints", _)
        | (b"value", b"CommandInfo" | b"Label")
        | (b"command", b"HealthCheck" | b"Job" | b"BackupPolicy" | b"ContainerOptions")
        | (b"entrypoint", b"ContainerOptions")
        | (b"content", b"ConfigFile")
        | (b"text", b"BackupCommand")
        | (b"restore_command", b"BackupPolicy")
        | (b"command", b"RestoreTest")
        | (b"load" | b"check", b"ScratchWork")
        | (b"note", b"Token")
        | (b"email", b"Acme")
        // These error messages may quote an app's or job's definition.
        | (b"message", b"Problem")
        | (b"refusal", b"Adoption" | b"RefuseHandover")
        | (b"why", b"Invalid") => Hidden::Texts,
        (b"message" | b"why" | b"cause" | b"failure" | b"last_failure_cause", _) => Hidden::Quotes,
        // The notes and the result of a procedure repeat why it has waited.
        (b"text", b"End" | b"Note") => Hidden::Quotes,
        (b"path", b"HealthCheck" | b"ReadinessCheck" | b"Probe") => Hidden::Query,
        (b"verbatim", b"TaskStatus") => Hidden::Status,
        (b"digest" | b"digests", _) | (b"taking", b"Compaction") => Hidden::Digests,
        // The name of a command executor contains the beginning of the command.
        (b"name", b"ExecutorInfo") | (b"state", b"Snapshot") | (b"bytes", b"SnapshotChunk") => {
            Hidden::Derived
        }
        _ => Hidden::Nothing,
    }
}

/// Remembers the results of [`of_field`]. Names are constants, so their addresses identify them,
/// and comparing those is several times faster.
#[derive(Debug)]
pub struct FieldCache(Box<[(&'static str, &'static str, Hidden); FieldCache::SLOTS]>);

impl FieldCache {
    const SLOTS: usize = 512;

    pub fn new() -> FieldCache {
        FieldCache(Box::new([("", "", of_field("", "")); FieldCache::SLOTS]))
    }

    /// The same as [`of_field`].
    #[inline]
    pub fn of_field(&mut self, owner: &'static str, field: &'static str) -> Hidden {
        let index = field.as_ptr().addr() ^ (owner.as_ptr().addr() >> 2);
        let slot = &mut self.0[index % FieldCache::SLOTS];
        let (known_owner, known_field, _) = *slot;
        if !std::ptr::eq(known_owner, owner) || !std::ptr::eq(known_field, field) {
            *slot = (owner, field, of_field(owner, field));
        }
        slot.2
    }
}

/// Whether the scheduler of apps reads the value of this label, as it does to find conflicts of
/// domains. These labels have no secrets, unlike marathon-lb's templates and passwords.
#[inline]
pub fn is_read_by_scheduler(key: &str) -> bool {
    const SUFFIXES: [&str; 9] = [
        "BALANCE",
        "ENABLED",
        "MODE",
        "PATH",
        "PORT",
        "REDIRECT_TO_HTTPS",
        "STICKY",
        "TLS_SECRET",
        "VHOST",
    ];
    let Some(rest) = key.strip_prefix("HAPROXY_") else {
        return key == "TEPUI_PULL_POLICY";
    };
    let parts = rest.split_once('_');
    parts.is_some_and(|(index, suffix)| index.parse::<u16>().is_ok() && SUFFIXES.contains(&suffix))
}

/// Whether the strings in the single unnamed field of a variant are hidden.
#[inline]
pub fn is_variant_hidden(owner: &str, variant: &str) -> bool {
    // These variants contain the URL of a callback, or may quote the definition of a job.
    matches!(
        (variant.as_bytes(), owner.as_bytes()),
        (b"Subscribe" | b"Unsubscribe", b"Request") | (b"Refused", b"HandoverState")
    )
}

/// `text` with filler in place of each `user:password` in a URL.
pub fn without_logins(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for word in text.split_inclusive(' ') {
        let start = word.find("://").map_or(word.len(), |at| at + 3);
        let end = word[start..].rfind('@').map_or(start, |at| start + at);
        let is_login = word[start..end].contains(':');
        let is_hidden = |at, byte| is_login && (start..end).contains(&at) && byte != b':';
        let masked = |(at, byte)| if is_hidden(at, byte) { FILLER } else { byte };
        bytes.extend(word.bytes().enumerate().map(masked));
    }
    bytes
}

/// Pairs of markers that precede and follow a hidden value in agents' error messages. In Mesos'
/// protocol such a message is a single string, so the value can only be found by its surrounding
/// text.
const QUOTES: [(&str, &str); 4] = [
    ("Failed to fetch '", "': "),
    ("cannot run ", " "),
    ("parameter '", "' "),
    // Hide everything after `://` in any other URL, such as the target of a redirection.
    ("://", " "),
];

/// `text` with filler in place of the values that it quotes. Nodes truncate messages, and
/// truncating must give the same result before and after hiding. So each character keeps its size
/// in bytes, and its replacement depends only on the characters before it.
pub fn without_quotes(text: &str) -> Cow<'_, str> {
    if text.is_empty() || !QUOTES.iter().any(|(start, _)| text.contains(start)) {
        return Cow::Borrowed(text);
    }
    let mut masked = String::with_capacity(text.len());
    let mut end = None::<&str>;
    for sign in text.chars() {
        masked.push(match end {
            Some(end) if !end.contains(sign) => ['*', '·', '…', '𐄁'][sign.len_utf8() - 1],
            _ => sign,
        });
        let begins = |(start, end): &(&str, &'static str)| masked.ends_with(start).then_some(*end);
        end = match end {
            Some(end) => Some(end).filter(|end| !masked.ends_with(end)),
            None => QUOTES.iter().find_map(begins),
        };
    }
    Cow::Owned(masked)
}

/// `path` with a placeholder for its query. Characters other than visible ASCII are kept, so that a
/// path that was rejected because of them is rejected in the replay too.
pub fn without_query(path: &str, key: Key) -> Vec<u8> {
    let (start, query) = path.split_at(path.find('?').map_or(path.len(), |at| at + 1));
    let token = key.token(query.as_bytes()).into_iter();
    let signs = query.bytes().zip(token.chain(std::iter::repeat(FILLER)));
    let hidden = signs.map(|(own, sign)| if own.is_ascii_graphic() { sign } else { own });
    start.bytes().chain(hidden).collect()
}

/// Strips an encoded task status down to the parts that schedulers read: the IP addresses, the
/// agent's notices and the result of the task's check. Returns the stripped status, encoded again.
pub fn addresses_only(status: &[u8]) -> Vec<u8> {
    let status = protobuf::decode::<v1::TaskStatus>(status).unwrap_or_default();
    let reported = *status.container_status.unwrap_or_default();
    let networks = reported
        .network_infos
        .into_iter()
        .map(|network| v1::NetworkInfo {
            ip_addresses: network.ip_addresses,
            ..v1::NetworkInfo::default()
        });
    let container = v1::ContainerStatus {
        network_infos: networks.collect(),
        needed_sigkill: reported.needed_sigkill,
        uncovered_volumes: reported.uncovered_volumes,
        ..v1::ContainerStatus::default()
    };
    protobuf::encode(&v1::TaskStatus {
        // The message cannot be decoded without the task's ID and state.
        task_id: status.task_id,
        state: status.state,
        container_status: Some(container.into()),
        check_status: status.check_status,
        ..v1::TaskStatus::default()
    })
}

/// The secret key from which the tokens in placeholders are derived. It never leaves its host, so
/// that a reader of a recording cannot verify a guess about a hidden value.
#[derive(Clone, Copy, Debug)]
pub struct Key(pub [u64; 2]);

impl Key {
    #[inline]
    fn hash(self, length: usize, value: &[u8]) -> u64 {
        #[expect(
            deprecated,
            reason = "its replacement has neither a key nor a stable output"
        )]
        let mut hasher = std::hash::SipHasher::new_with_keys(self.0[0], self.0[1]);
        hasher.write_u64(length as u64);
        hasher.write(value);
        hasher.finish()
    }

    /// Returns a token of printable ASCII characters that stands for `value` in a recording. Equal
    /// values get equal tokens.
    #[inline]
    pub(crate) fn token(self, value: &[u8]) -> [u8; TOKEN_BYTES] {
        const SIGNS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
        if let [sign @ b'!'..=b'~'] = value {
            // `permuted` shifts each character by a hash of the others. For a single character that
            // would be a constant shift, which reveals the distances between values. So use a keyed
            // shuffle of the alphabet.
            let order = SplitMix64::new(self.hash(1, &[])).shuffled(94);
            return [b'!' + order[usize::from(sign - b'!')] as u8; TOKEN_BYTES];
        }
        if value.len() <= PERMUTED_BYTES_MAX && value.iter().all(u8::is_ascii_graphic) {
            return self.permuted(value);
        }
        let hash = match value.len() {
            ..=32 => self.hash(value.len(), value),
            length => {
                let short = quick_hash(&value[..length.min(HASHED_BYTES_MAX)]);
                self.hash(length, &short.to_le_bytes())
            }
        };
        hash.to_le_bytes().map(|byte| SIGNS[usize::from(byte % 32)])
    }

    /// Shifts each character by a hash of the other characters. Each shift is reversible, so
    /// different values never give the same result.
    fn permuted(self, value: &[u8]) -> [u8; TOKEN_BYTES] {
        let mut token = [FILLER; TOKEN_BYTES];
        token[..value.len()].copy_from_slice(value);
        for (round, at) in (0..value.len()).cycle().take(value.len() + 2).enumerate() {
            let own = std::mem::take(&mut token[at]) - b'!';
            let shift = self.hash(round << 8 | value.len(), &token) % 94;
            token[at] = b'!' + (own + shift as u8) % 94;
        }
        token
    }

    /// Hides a digest. Zero and one are kept, because they have special meanings in the log.
    pub(crate) fn digest(self, digest: u64) -> u64 {
        match digest {
            0 | 1 => digest,
            _ => self.hash(usize::MAX, &digest.to_le_bytes()).max(2),
        }
    }
}

/// A hash that is faster than a CRC for the short encodings of effects.
#[inline]
pub fn quick_hash(bytes: &[u8]) -> u64 {
    let add = |hash: u64, word: u64| {
        let product = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product.rotate_left(29)
    };
    let (words, rest) = bytes.as_chunks::<8>();
    let mut hash = bytes.len() as u64;
    for word in words {
        hash = add(hash, u64::from_le_bytes(*word));
    }
    let last = rest
        .iter()
        .fold(0, |word, byte| word << 8 | u64::from(*byte));
    mix(add(hash, last))
}
