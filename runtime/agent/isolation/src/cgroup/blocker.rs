//! Refuses a container's TCP connections to some addresses, with BPF programs that the kernel runs
//! at each `connect` in the container's cgroup.
//!
//! The programs apply in every network namespace, cost nothing per packet, and last exactly as long
//! as the cgroup. The BPF library can only attach them through links, which end with this process,
//! so this module makes the system calls itself.

use super::Group;
use super::device_code::{Instruction, RESULT, RETURN, SET, encode, load, with_number};
use super::hierarchy::{Version, hierarchies};
use nix::errno::Errno;
use nix::libc::{self, c_long};
use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

/// Some clouds have their name server at the address of their metadata service.
const DNS_PORT: u16 = 53;

const PROG_LOAD: c_long = 5;
const PROG_ATTACH: c_long = 8;
const TYPE_CGROUP_SOCK_ADDR: u32 = 18;
const INET4_CONNECT: u32 = 10;
const INET6_CONNECT: u32 = 11;
/// The program also applies to nested cgroups, besides any that they have themselves.
const ALLOW_MULTI: u32 = 2;

/// The offsets of the fields of `struct bpf_sock_addr`, the argument of the programs.
const IPV4_AT: i16 = 4;
const IPV6_AT: i16 = 8;
const PORT_AT: i16 = 24;
const SOCKET_TYPE_AT: i16 = 32;

/// The register for the field that is being compared, and the jumps that compare its 32 bits.
const FIELD: u8 = 2;
const IF_EQUAL: u8 = 0x16;
const UNLESS_EQUAL: u8 = 0x56;

/// The start of `union bpf_attr` for `BPF_PROG_LOAD`.
#[derive(Default)]
#[repr(C)]
struct Load {
    kind: u32,
    instruction_count: u32,
    instructions: u64,
    license: u64,
    log_and_flags: [u32; 6],
    name: [u8; 16],
    interface: u32,
    hook: u32,
}

/// The start of `union bpf_attr` for `BPF_PROG_ATTACH`.
#[repr(C)]
struct Attach {
    cgroup: RawFd,
    program: RawFd,
    hook: u32,
    flags: u32,
}

/// The loaded programs for IPv4 and IPv6, each with its hook.
#[derive(Debug)]
pub struct Blocker([(u32, OwnedFd); 2]);

impl Blocker {
    /// Loads programs that refuse TCP connections to `addresses`, except to the port of DNS.
    ///
    /// # Errors
    /// If the host has no cgroup v2, or this process may not use BPF.
    pub fn load(addresses: &[IpAddr]) -> io::Result<Blocker> {
        let found = hierarchies(&fs::read_to_string("/proc/self/mountinfo")?, "");
        if !found.iter().any(|found| found.version == Version::Two) {
            return Err(io::Error::other("the host has no cgroup v2"));
        }
        let mut ipv4 = Vec::new();
        let mut ipv6 = Vec::new();
        for address in addresses {
            match address.to_canonical() {
                IpAddr::V4(address) => {
                    ipv4.extend(refuse(IPV4_AT, &address.octets()));
                    // An IPv6 socket can connect to an IPv4 address too.
                    ipv6.extend(refuse(IPV6_AT, &address.to_ipv6_mapped().octets()));
                }
                IpAddr::V6(address) => ipv6.extend(refuse(IPV6_AT, &address.octets())),
            }
        }
        Ok(Blocker([
            (INET4_CONNECT, load_program(INET4_CONNECT, &ipv4)?),
            (INET6_CONNECT, load_program(INET6_CONNECT, &ipv6)?),
        ]))
    }

    /// Applies the programs to a cgroup and to those that are nested in it.
    ///
    /// # Errors
    /// If the cgroup has no directory in cgroup v2, or the kernel refuses.
    pub fn attach(&self, group: &Group) -> io::Result<()> {
        let mut directories = group.directories.iter();
        let directory = directories.find(|directory| directory.version == Version::Two);
        let directory = directory.ok_or_else(|| io::Error::other("it is not in cgroup v2"))?;
        let cgroup = File::open(&directory.path)?;
        for (hook, program) in &self.0 {
            let request = Attach {
                cgroup: cgroup.as_raw_fd(),
                program: program.as_raw_fd(),
                hook: *hook,
                flags: ALLOW_MULTI,
            };
            let size = size_of_val(&request);
            // SAFETY: the kernel only reads the struct, which has the layout that it expects.
            #[allow(unsafe_code)]
            let result =
                unsafe { libc::syscall(libc::SYS_bpf, PROG_ATTACH, &raw const request, size) };
            Errno::result(result)?;
        }
        Ok(())
    }
}

fn verdict(is_allowed: bool) -> [Instruction; 2] {
    [
        with_number(SET, RESULT, is_allowed.into()),
        with_number(RETURN, 0, 0),
    ]
}

/// Instructions that refuse the connection if its address, at `offset`, has these `octets`.
/// Otherwise they fall through.
fn refuse(offset: i16, octets: &[u8]) -> Vec<Instruction> {
    let (words, _) = octets.as_chunks::<4>();
    let count = i16::try_from(words.len()).expect("an address has at most four words");
    let mut code = Vec::new();
    for (index, word) in (0..count).zip(words) {
        // Each later word has two instructions, and so has the verdict.
        let rest = 2 * (count - index);
        code.push(load(FIELD, offset + 4 * index));
        code.push(with_number(UNLESS_EQUAL, FIELD, i32::from_ne_bytes(*word)).skipping(rest));
    }
    code.extend(verdict(false));
    code
}

fn load_program(hook: u32, refusals: &[Instruction]) -> io::Result<OwnedFd> {
    let allow = verdict(true);
    let if_tcp = [
        load(FIELD, SOCKET_TYPE_AT),
        with_number(IF_EQUAL, FIELD, libc::SOCK_STREAM).skipping(2),
    ];
    let unless_dns = [
        load(FIELD, PORT_AT),
        with_number(UNLESS_EQUAL, FIELD, DNS_PORT.to_be().into()).skipping(2),
    ];
    let instructions = [&if_tcp[..], &allow, &unless_dns, &allow, refusals, &allow].concat();
    let code = encode(&instructions);
    let request = Load {
        kind: TYPE_CGROUP_SOCK_ADDR,
        instruction_count: instructions.len().try_into().map_err(io::Error::other)?,
        instructions: code.as_ptr().expose_provenance() as u64,
        license: c"".as_ptr().expose_provenance() as u64,
        name: *b"tepui_blocker\0\0\0",
        hook,
        ..Load::default()
    };
    // SAFETY: the kernel only reads the struct, which has the layout that it expects, and the
    // buffers that it points to. The call returns a new descriptor, which nothing else owns.
    #[allow(unsafe_code)]
    unsafe {
        let size = size_of_val(&request);
        let result = libc::syscall(libc::SYS_bpf, PROG_LOAD, &raw const request, size);
        Ok(OwnedFd::from_raw_fd(Errno::result(result)? as RawFd))
    }
}
