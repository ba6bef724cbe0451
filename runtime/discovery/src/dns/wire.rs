//! Reads queries and writes responses (RFC 1035, and RFC 6891 for EDNS).
//!
//! Only the question is interpreted, so a query of any type can be forwarded unchanged.

use std::net::IpAddr;

pub const A: u16 = 1;
pub const NS: u16 = 2;
pub const SOA: u16 = 6;
pub const AAAA: u16 = 28;
pub const SRV: u16 = 33;
const OPT: u16 = 41;
pub const ANY: u16 = 255;
pub const INTERNET: u16 = 1;

const HEADER_BYTES: usize = 12;
const OPT_BYTES: usize = 11;
/// The maximum size of a UDP response. Larger datagrams may be fragmented, and fragments are often
/// dropped.
const UDP_BYTES_MAX: u16 = 1232;
const UDP_BYTES_PLAIN: u16 = 512;

/// This constant and the following ones are bit masks for the flags in the second 16-bit word of a
/// DNS header.
const RESPONSE: u16 = 0x8000;
const OPCODE: u16 = 0x7800;
pub const AUTHORITATIVE: u16 = 0x0400;
pub const TRUNCATED: u16 = 0x0200;
const RECURSION_DESIRED: u16 = 0x0100;
pub const RECURSION_AVAILABLE: u16 = 0x0080;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    NoError = 0,
    FormatError = 1,
    ServerFailure = 2,
    NoSuchName = 3,
    NotImplemented = 4,
    Refused = 5,
    BadVersion = 16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

#[derive(Clone, Debug, Default)]
pub struct Query {
    id: u16,
    flags: u16,
    /// The question exactly as it was sent. Some resolvers vary the case of letters and expect it
    /// back.
    question: Vec<u8>,
    /// The queried name, in lower case and without a final dot.
    pub name: String,
    pub kind: u16,
    pub class: u16,
    /// The largest datagram that the client accepts, if it uses EDNS.
    udp_bytes: Option<u16>,
    /// Set if the query cannot be answered.
    pub error: Option<Code>,
}

fn word(bytes: &mut &[u8]) -> Option<u16> {
    let word = bytes.split_off(..2)?;
    Some(u16::from_be_bytes([word[0], word[1]]))
}

/// Parses the name of a question. Compressed names are invalid, because a query has no earlier name
/// to point to.
fn name(bytes: &mut &[u8]) -> Option<String> {
    let mut name = String::new();
    loop {
        let length = usize::from(*bytes.split_off_first()?);
        if length == 0 {
            name.pop();
            return Some(name);
        }
        if length > 63 || name.len() + length > 253 {
            return None;
        }
        // Convert the label to lower case. Replace dots and unprintable bytes with `?`, so that a
        // dot inside a label is not mistaken for a separator between labels.
        let letter = |byte: &u8| match byte.is_ascii_graphic() && *byte != b'.' {
            true => char::from(byte.to_ascii_lowercase()),
            false => '?',
        };
        name.extend(bytes.split_off(..length)?.iter().map(letter));
        name.push('.');
    }
}

impl Query {
    /// Parses a DNS query. Returns `None` for messages that must not be answered: responses, and
    /// messages with an incomplete header.
    pub fn parse(mut bytes: &[u8]) -> Option<Query> {
        let bytes = &mut bytes;
        let mut query = Query {
            id: word(bytes)?,
            flags: word(bytes).filter(|flags| flags & RESPONSE == 0)?,
            ..Query::default()
        };
        let counts = [word(bytes)?, word(bytes)?, word(bytes)?, word(bytes)?];
        let is_valid = query.parse_body(bytes, counts).is_some();
        if query.flags & OPCODE != 0 {
            query.error = Some(Code::NotImplemented);
        } else if !is_valid {
            query.error = Some(Code::FormatError);
        }
        Some(query)
    }

    fn parse_body(&mut self, bytes: &mut &[u8], counts: [u16; 4]) -> Option<()> {
        let [1, answers, authorities, additionals] = counts else {
            return None;
        };
        let all = *bytes;
        (self.name, self.kind, self.class) = (name(bytes)?, word(bytes)?, word(bytes)?);
        self.question = all[..all.len() - bytes.len()].to_vec();
        // Look for an EDNS record only as the first additional record: it has the empty name, and
        // precedes any signature record.
        if (answers, authorities) != (0, 0) || additionals == 0 || bytes.split_off_first()? != &0 {
            return Some(());
        }
        if word(bytes)? == OPT {
            self.udp_bytes = Some(word(bytes)?);
            let version = word(bytes)? & 0xff;
            self.error = (version != 0).then_some(Code::BadVersion);
        }
        Some(())
    }

    /// Whether `response` has this query's question, or an error without any question.
    pub fn is_answered_by(&self, response: &[u8]) -> bool {
        let Some((header, body)) = response.split_at_checked(HEADER_BYTES) else {
            return false;
        };
        let question = body.get(..self.question.len());
        let is_same = question.is_some_and(|own| own.eq_ignore_ascii_case(&self.question));
        let is_bare_error = header[4..6] == [0, 0] && header[3] & 0xf != 0;
        header[2] & 0x80 != 0 && (is_same || is_bare_error)
    }
}

/// Whether the sender of a response could not or would not look up the name.
pub fn is_failure(response: &[u8]) -> bool {
    let failures = [
        Code::FormatError,
        Code::ServerFailure,
        Code::NotImplemented,
        Code::Refused,
    ];
    let code = response.get(3).map(|byte| byte & 0xf);
    failures.iter().any(|failure| code == Some(*failure as u8))
}

/// The sections of a response. They must be written in this order.
#[derive(Clone, Copy)]
pub enum Section {
    Answer,
    Authority,
    Additional,
}

/// The data of a DNS record. The caller must ensure that any name in it is a valid DNS name.
pub enum Data<'a> {
    Address(IpAddr),
    Service(&'a str, u16),
    NameServer(&'a str),
    /// An SOA record: the name server, and the serial number.
    Start(&'a str, u32),
}

pub struct Response<'a> {
    query: &'a Query,
    bytes: Vec<u8>,
    bytes_max: usize,
    counts: [u16; 3],
    ttl: u32,
    pub flags: u16,
}

impl<'a> Response<'a> {
    pub fn new(query: &'a Query, transport: Transport, ttl: u32) -> Response<'a> {
        let bytes_max = match (transport, query.udp_bytes) {
            (Transport::Tcp, _) => u16::MAX,
            (Transport::Udp, size) => size.unwrap_or(0).clamp(UDP_BYTES_PLAIN, UDP_BYTES_MAX),
        };
        Response {
            bytes: [&[0; HEADER_BYTES], &query.question[..]].concat(),
            bytes_max: usize::from(bytes_max) - query.udp_bytes.map_or(0, |_| OPT_BYTES),
            counts: [0; 3],
            flags: RESPONSE | query.flags & (OPCODE | RECURSION_DESIRED),
            query,
            ttl,
        }
    }

    fn word(&mut self, word: u16) {
        self.bytes.extend(word.to_be_bytes());
    }

    fn name(&mut self, name: &str) {
        for label in name.split('.') {
            self.bytes.push(label.len() as u8);
            self.bytes.extend(label.bytes());
        }
        self.bytes.push(0);
    }

    /// Adds a record of `owner`, or of the question's name. Returns false if the record does not
    /// fit.
    pub fn add(&mut self, section: Section, owner: Option<&str>, data: &Data<'_>) -> bool {
        let start = self.bytes.len();
        match owner {
            Some(owner) => self.name(owner),
            None => self.word(0xc000 | HEADER_BYTES as u16),
        }
        self.word(match data {
            Data::Address(IpAddr::V4(_)) => A,
            Data::Address(IpAddr::V6(_)) => AAAA,
            Data::Service(..) => SRV,
            Data::NameServer(_) => NS,
            Data::Start(..) => SOA,
        });
        self.word(INTERNET);
        self.bytes.extend(self.ttl.to_be_bytes());
        self.word(0);
        let data_start = self.bytes.len();
        self.data(data);
        let length = (self.bytes.len() - data_start) as u16;
        self.bytes[data_start - 2..data_start].copy_from_slice(&length.to_be_bytes());
        if self.bytes.len() > self.bytes_max {
            self.bytes.truncate(start);
            return false;
        }
        self.counts[section as usize] += 1;
        true
    }

    fn data(&mut self, data: &Data<'_>) {
        match *data {
            Data::Address(IpAddr::V4(address)) => self.bytes.extend(address.octets()),
            Data::Address(IpAddr::V6(address)) => self.bytes.extend(address.octets()),
            Data::Service(target, port) => {
                let priority = 0;
                let weight = 1;
                [priority, weight, port]
                    .into_iter()
                    .for_each(|word| self.word(word));
                self.name(target);
            }
            Data::NameServer(name) => self.name(name),
            Data::Start(server, serial) => {
                self.name(server);
                self.name(&format!("root.{server}"));
                let refresh = 60;
                let retry = 600;
                let expire = 86_400;
                for number in [serial, refresh, retry, expire, self.ttl] {
                    self.bytes.extend(number.to_be_bytes());
                }
            }
        }
    }

    pub fn finish(mut self, code: Code) -> Vec<u8> {
        let code = code as u16;
        if self.query.udp_bytes.is_some() {
            self.bytes.push(0);
            for word in [OPT, UDP_BYTES_MAX, code >> 4 << 8, 0, 0] {
                self.word(word);
            }
            self.counts[Section::Additional as usize] += 1;
        }
        let questions = u16::from(!self.query.question.is_empty());
        let [answers, authorities, additionals] = self.counts;
        let flags = self.flags | code & 0xf;
        let header = [
            self.query.id,
            flags,
            questions,
            answers,
            authorities,
            additionals,
        ];
        self.bytes[..HEADER_BYTES].copy_from_slice(header.map(u16::to_be_bytes).as_flattened());
        self.bytes
    }
}
