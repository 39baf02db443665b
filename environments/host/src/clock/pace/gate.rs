//! A program of some hundred bytes that waits for the pacer, and then starts the entry point of a container.
//!
//! The engine starts a container before anything can trace it, and an image may have neither a shell nor a C library.
//! The gate closes an impossible descriptor until this succeeds, which only the filter of the pacer allows.
//!
//! Its arguments are the paths that the entry point may have, an empty argument, and the original command line.

/// The descriptor that the gate closes.
pub(super) const PASSWORD: i32 = -0x5342;
const BASE: u64 = 0x40_0000;
/// Size of the ELF header and of one program header.
const HEADERS: u64 = 64 + 56;

#[cfg(target_arch = "x86_64")]
std::arch::global_asm!(include_str!("gate_x86_64.s"), options(att_syntax));
#[cfg(target_arch = "aarch64")]
std::arch::global_asm!(include_str!("gate_aarch64.s"));

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
fn code() -> Option<(u16, &'static [u8])> {
    unsafe extern "C" {
        static splitbrain_gate_begin: u8;
        static splitbrain_gate_end: u8;
    }
    let machine = if cfg!(target_arch = "x86_64") {
        libc::EM_X86_64
    } else {
        libc::EM_AARCH64
    };
    let begin = &raw const splitbrain_gate_begin;
    let length = (&raw const splitbrain_gate_end).addr() - begin.addr();
    // SAFETY: the assembly places the two symbols around constant bytes.
    Some((machine, unsafe { std::slice::from_raw_parts(begin, length) }))
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn code() -> Option<(u16, &'static [u8])> {
    None
}

/// Returns the gate as a static executable (elf(5)), or `None` on an architecture without one.
pub fn executable() -> Option<Vec<u8>> {
    let (machine, code) = code()?;
    let size = HEADERS + code.len() as u64;
    let mut file = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    file.extend([libc::ET_EXEC, machine, 1, 0].map(u16::to_le_bytes).concat());
    file.extend([BASE + HEADERS, 64, 0].map(u64::to_le_bytes).concat());
    file.extend([0, 0, 64, 56, 1, 0, 0, 0].map(u16::to_le_bytes).concat());
    file.extend([libc::PT_LOAD, libc::PF_R | libc::PF_X].map(u32::to_le_bytes).concat());
    file.extend([0, BASE, BASE, size, size, 0x1_0000].map(u64::to_le_bytes).concat());
    file.extend(code);
    Some(file)
}

/// Returns the arguments with which the gate starts `command`. `search_path` is the variable `PATH` of the container.
pub fn arguments(command: &[String], search_path: &str) -> Vec<String> {
    let program = command.first().map_or("", String::as_str);
    let mut all = match program.contains('/') {
        true => vec![program.to_string()],
        false => search_path
            .split(':')
            .map(|folder| format!("{folder}/{program}"))
            .collect::<Vec<_>>(),
    };
    all.push(String::new());
    all.extend_from_slice(command);
    all
}
