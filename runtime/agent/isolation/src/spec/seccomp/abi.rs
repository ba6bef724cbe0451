//! System call ABIs. A 64-bit kernel has a second ABI for 32-bit programs, with different numbers
//! for the same calls.

use std::collections::BTreeMap;
use std::env::consts::ARCH;
use syscalls::{aarch64, arm, x86, x86_64};

#[derive(Clone, Copy, Debug)]
pub(in crate::spec) struct Abi {
    /// The ABI's name in Docker's profiles.
    pub(in crate::spec) name: &'static str,
    /// The ABI's number in filters, one of the kernel's `AUDIT_ARCH_*`.
    pub(super) audit: u32,
    call: fn(usize) -> Option<&'static str>,
    /// The names and numbers of calls that the `syscalls` crate lacks, or that profiles name
    /// differently.
    more: &'static [(&'static str, u32)],
}

/// An upper bound for the numbers of ordinary system calls.
pub(super) const NUMBER_MAX: u32 = 1023;

pub(in crate::spec) const X86_64: Abi = Abi {
    name: "SCMP_ARCH_X86_64",
    audit: 0xc000_003e,
    call: |number| x86_64::Sysno::new(number).map(|call| call.name()),
    more: &[],
};

pub(in crate::spec) const X86: Abi = Abi {
    name: "SCMP_ARCH_X86",
    audit: 0x4000_0003,
    call: |number| x86::Sysno::new(number).map(|call| call.name()),
    more: &[],
};

pub(super) const AARCH64: Abi = Abi {
    name: "SCMP_ARCH_AARCH64",
    audit: 0xc000_00b7,
    call: |number| aarch64::Sysno::new(number).map(|call| call.name()),
    more: &[("newfstatat", 79)],
};

pub(in crate::spec) const ARM: Abi = Abi {
    name: "SCMP_ARCH_ARM",
    audit: 0x4000_0028,
    call: |number| arm::Sysno::new(number).map(|call| call.name()),
    more: &[
        ("sync_file_range2", 341),
        ("breakpoint", 0xf_0001),
        ("cacheflush", 0xf_0002),
        ("set_tls", 0xf_0005),
        ("get_tls", 0xf_0006),
    ],
};

/// The system call ABI of 64-bit RISC-V. It is valid only on a RISC-V host, because it looks up
/// calls in the host's native table.
const RISCV64: Abi = Abi {
    name: "SCMP_ARCH_RISCV64",
    audit: 0xc000_00f3,
    call: |number| syscalls::Sysno::new(number).map(|call| call.name()),
    ..AARCH64
};

impl Abi {
    /// The ABIs of this host, starting with the agent's own.
    pub(in crate::spec) fn of_host() -> Result<&'static [Abi], String> {
        match ARCH {
            "x86_64" => Ok(&[X86_64, X86]),
            "aarch64" => Ok(&[AARCH64, ARM]),
            "riscv64" => Ok(&[RISCV64]),
            other => Err(format!("the architecture {other} has no Seccomp filters")),
        }
    }

    /// Maps the name of each system call to its number in this ABI.
    pub(in crate::spec) fn calls(&self) -> BTreeMap<&'static str, u32> {
        let named = |number: u32| Some(((self.call)(number as usize)?, number));
        let calls = (0..=NUMBER_MAX).filter_map(named);
        calls.chain(self.more.iter().copied()).collect()
    }

    pub(super) fn has_32_bits(&self) -> bool {
        const HAS_64_BITS: u32 = 1 << 31;
        self.audit & HAS_64_BITS == 0
    }
}

/// If 32-bit x86 also offers this call through a multiplexer such as `socketcall`, returns the
/// multiplexer's name and the first argument that selects the call.
pub(in crate::spec) fn multiplexed(name: &str) -> Option<(&'static str, u64)> {
    const GROUPS: [(&str, u64, &str); 4] = [
        (
            "socketcall",
            1,
            "socket bind connect listen accept getsockname getpeername socketpair send recv \
             sendto recvfrom shutdown setsockopt getsockopt sendmsg recvmsg accept4 recvmmsg \
             sendmmsg",
        ),
        ("ipc", 1, "semop semget semctl semtimedop"),
        ("ipc", 11, "msgsnd msgrcv msgget msgctl"),
        ("ipc", 21, "shmat shmdt shmget shmctl"),
    ];
    GROUPS.into_iter().find_map(|(call, first, names)| {
        let mut numbered = names.split(' ').zip(first..);
        numbered.find_map(|(one, number)| (one == name).then_some((call, number)))
    })
}
