//! Generates the BPF program that decides whether a process may use a device.

use super::device::{Device, DeviceKind};
use super::device_program::NAME;
use object::write::{self, Object, Symbol, SymbolSection};
use object::{
    Architecture, BinaryFormat, Endianness, SectionKind, SymbolFlags, SymbolKind, SymbolScope,
};

/// The BPF registers: one for the result, one for the program's argument, and the rest for values
/// that are read from the argument.
pub(super) const RESULT: u8 = 0;
const ARGUMENT: u8 = 1;
const KIND: u8 = 2;
const ACCESS: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;
const SCRATCH: u8 = 6;

/// The BPF opcodes: load 32 bits, combine with an immediate value or a register, jump if not equal,
/// and return.
const LOAD: u8 = 0x61;
const AND: u8 = 0x57;
const SHIFT_RIGHT: u8 = 0x77;
pub(super) const SET: u8 = 0xb7;
const COPY: u8 = 0xbf;
const UNLESS_EQUAL: u8 = 0x55;
const UNLESS_SAME: u8 = 0x5d;
pub(super) const RETURN: u8 = 0x95;

/// The kernel's bits for the kinds of device access that a process can request: creating a device
/// file, reading and writing.
const CREATE: i32 = 1;
const READ: i32 = 2;
const WRITE: i32 = 4;

/// One BPF instruction, which takes eight bytes when it is encoded.
#[derive(Clone, Copy)]
pub(super) struct Instruction {
    operation: u8,
    target: u8,
    source: u8,
    offset: i16,
    number: i32,
}

impl Instruction {
    /// Makes a jump skip this many instructions.
    pub(super) fn skipping(self, offset: i16) -> Instruction {
        Instruction { offset, ..self }
    }
}

/// Creates a BPF instruction whose operands are the register `target` and the constant `number`.
pub(super) fn with_number(operation: u8, target: u8, number: i32) -> Instruction {
    Instruction {
        operation,
        target,
        source: 0,
        offset: 0,
        number,
    }
}

/// Builds a BPF instruction whose operands are the registers `target` and `source`.
fn with_source(operation: u8, target: u8, source: u8) -> Instruction {
    Instruction {
        source,
        ..with_number(operation, target, 0)
    }
}

/// Returns the instruction that loads 32 bits from `offset` in the program's argument into the
/// register `target`.
pub(super) fn load(target: u8, offset: i16) -> Instruction {
    Instruction {
        offset,
        ..with_source(LOAD, target, ARGUMENT)
    }
}

/// Builds a program that returns 1 if one of the device rules allows the access, and 0 otherwise.
fn instructions(devices: &[Device]) -> Vec<Instruction> {
    let mut code = vec![
        load(KIND, 0),
        with_source(COPY, ACCESS, KIND),
        with_number(AND, KIND, 0xffff),
        with_number(SHIFT_RIGHT, ACCESS, 16),
        load(MAJOR, 4),
        load(MINOR, 8),
    ];
    for device in devices {
        code.extend(allow(device));
    }
    code.extend([with_number(SET, RESULT, 0), with_number(RETURN, 0, 0)]);
    code
}

/// Instructions that return 1 if this device rule allows the access, and otherwise fall through.
fn allow(device: &Device) -> Vec<Instruction> {
    let kind = match device.kind {
        DeviceKind::Block => 1,
        DeviceKind::Character => 2,
    };
    let allowed = [
        (device.create, CREATE),
        (device.read, READ),
        (device.write, WRITE),
    ];
    let allowed = allowed
        .into_iter()
        .filter(|(allowed, _)| *allowed)
        .map(|(_, access)| access)
        .sum();
    let mut code = vec![
        with_number(UNLESS_EQUAL, KIND, kind),
        // The rule matches only if the request has no access bits beyond the allowed ones.
        with_source(COPY, SCRATCH, ACCESS),
        with_number(AND, SCRATCH, allowed),
        with_source(UNLESS_SAME, SCRATCH, ACCESS),
    ];
    for (register, number) in [(MAJOR, device.major), (MINOR, device.minor)] {
        // Device numbers have at most 20 bits, so they fit in an `i32`.
        let number = number.and_then(|number| i32::try_from(number).ok());
        code.extend(number.map(|number| with_number(UNLESS_EQUAL, register, number)));
    }
    code.extend([with_number(SET, RESULT, 1), with_number(RETURN, 0, 0)]);
    let length = code.len();
    for (index, instruction) in code.iter_mut().enumerate() {
        if [UNLESS_EQUAL, UNLESS_SAME].contains(&instruction.operation) {
            let behind = i16::try_from(length - index - 1);
            instruction.offset = behind.expect("the code for one device is short");
        }
    }
    code
}

pub(super) fn encode(instructions: &[Instruction]) -> Vec<u8> {
    let mut code = Vec::new();
    for instruction in instructions {
        let target = instruction.target;
        let source = instruction.source;
        let registers = if cfg!(target_endian = "big") {
            target << 4 | source
        } else {
            source << 4 | target
        };
        code.extend([instruction.operation, registers]);
        code.extend(instruction.offset.to_ne_bytes());
        code.extend(instruction.number.to_ne_bytes());
    }
    code
}

/// Wraps the program in an ELF object file, the only form in which the BPF library accepts it.
pub fn object_file(devices: &[Device]) -> Result<Vec<u8>, write::Error> {
    let endianness = if cfg!(target_endian = "big") {
        Endianness::Big
    } else {
        Endianness::Little
    };
    let code = encode(&instructions(devices));
    let mut file = Object::new(BinaryFormat::Elf, Architecture::Bpf, endianness);
    // The library infers the program's type from the name of its section.
    let section = file.add_section(Vec::new(), b"cgroup/dev".to_vec(), SectionKind::Text);
    file.append_section_data(section, &code, 8);
    file.add_symbol(Symbol {
        name: NAME.as_bytes().to_vec(),
        value: 0,
        size: code.len() as u64,
        kind: SymbolKind::Text,
        scope: SymbolScope::Linkage,
        weak: false,
        section: SymbolSection::Section(section),
        flags: SymbolFlags::None,
    });
    let license = file.add_section(Vec::new(), b"license".to_vec(), SectionKind::Data);
    file.append_section_data(license, b"Apache-2.0\0", 1);
    file.write()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Interprets the BPF program for `devices` as the kernel would, and returns whether it allows
    /// this access to a device.
    fn allows(devices: &[Device], kind: i64, access: i64, major: i64, minor: i64) -> bool {
        let code = instructions(devices);
        let mut registers = [0_i64; 7];
        let mut next = 0;
        loop {
            let now = code[next];
            next += 1;
            let target = usize::from(now.target);
            let number = i64::from(now.number);
            let source = registers[usize::from(now.source)];
            let jump = usize::try_from(now.offset).unwrap();
            match now.operation {
                LOAD => registers[target] = [access << 16 | kind, major, minor][jump / 4],
                AND => registers[target] &= number,
                SHIFT_RIGHT => registers[target] >>= number,
                SET => registers[target] = number,
                COPY => registers[target] = source,
                UNLESS_EQUAL if registers[target] != number => next += jump,
                UNLESS_SAME if registers[target] != source => next += jump,
                RETURN => return registers[0] == 1,
                _ => {}
            }
        }
    }

    #[test]
    fn only_listed_devices_are_allowed() {
        let devices = ["c 1:3 rw", "b 8:* r", "c *:* m"].map(|text| text.parse().unwrap());
        let [create, read, write] = [CREATE, READ, WRITE].map(i64::from);
        assert!(allows(&devices, 2, read, 1, 3));
        assert!(allows(&devices, 2, read | write, 1, 3));
        assert!(allows(&devices, 2, create, 7, 7));
        assert!(allows(&devices, 1, read, 8, 5));
        assert!(!allows(&devices, 1, read | write, 8, 5));
        assert!(!allows(&devices, 2, read, 1, 5));
        assert!(!allows(&devices, 1, read, 1, 3));
        assert!(!allows(&devices, 2, read | create, 1, 3));
        assert!(!allows(&[], 2, read, 1, 3));
    }
}
