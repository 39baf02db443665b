//! Finds the clock functions in the vDSO, a small library that the kernel maps into each process. Programs use the vDSO
//! to read clocks without a system call.
//!
//! The module also finds room for the code that skews the clocks. This is the padding at the end of the vDSO, whose
//! size differs between kernels. If it is too small, the code also covers the last section headers, which no loader
//! reads.
//!
//! All 64-bit processes have the same image, so that of this process supplies the layout and the original bytes.
use super::stub::{self, ENTRIES, JUMP, NAMES};
use crate::linux::tree::read_proc;
use object::read::elf::{ElfFile64, FileHeader};
use object::{LittleEndian, Object, ObjectSegment, ObjectSymbol};
use std::fmt::Display;
use std::ops::Range;
use std::sync::LazyLock;

#[derive(Debug)]
pub(super) struct Layout {
    /// The image without a patch.
    pub original: Vec<u8>,
    /// Offsets of the clock functions in the image, in the order of [`NAMES`].
    pub clock_functions: [Option<usize>; ENTRIES],
    /// The bytes of the image that the patch occupies.
    pub room: Range<usize>,
}

/// The layout of the vDSO of this kernel, or why it cannot be patched.
pub(super) static LAYOUT: LazyLock<Result<Layout, String>> =
    LazyLock::new(|| layout(&own_image()?, stub::fresh()?.length()));

fn own_image() -> Result<Vec<u8>, String> {
    let place = place("self").map_err(|error| error.to_string())?;
    let place = place.ok_or("the kernel has no vDSO (check whether it was booted with vdso=0)")?;
    let start = std::ptr::with_exposed_provenance::<u8>(place.start as usize);
    // SAFETY: this range is mapped and readable.
    Ok(unsafe { std::slice::from_raw_parts(start, (place.end - place.start) as usize) }.to_vec())
}

/// Returns the address range of a process's vDSO, or `None` if the process has no vDSO.
pub(super) fn place(pid: impl Display) -> Result<Option<Range<u64>>, std::io::Error> {
    let maps = read_proc(format!("/proc/{pid}/maps"))?;
    let line = maps.lines().find(|line| line.ends_with("[vdso]"));
    Ok(line.and_then(|line| {
        let (from, to) = line.split_whitespace().next()?.split_once('-')?;
        Some(u64::from_str_radix(from, 16).ok()?..u64::from_str_radix(to, 16).ok()?)
    }))
}

/// Finds the clock functions of a vDSO image, and room for a patch of `length` bytes.
fn layout(image: &[u8], length: usize) -> Result<Layout, String> {
    let elf = ElfFile64::<LittleEndian>::parse(image).map_err(|e| format!("its vDSO is no 64-bit ELF image ({e})"))?;
    let mut entries = [None; ENTRIES];
    for (entry, name) in entries.iter_mut().zip(NAMES) {
        let Some(name) = name else { continue };
        let Some(symbol) = elf.dynamic_symbols().find(|symbol| symbol.name() == Ok(name)) else {
            continue;
        };
        let at = symbol.address();
        let size = symbol.size();
        if at % JUMP as u64 != 0 || size < JUMP as u64 || at.saturating_add(size) > image.len() as u64 {
            return Err(format!(
                "the function {name} in its vDSO (at {at:#x}) has only {size} bytes, which is too short for a jump \
                 instruction"
            ));
        }
        *entry = usize::try_from(at).ok();
    }
    if entries[0].is_none() {
        return Err(format!(
            "its vDSO has no function {function}",
            function = NAMES[0].unwrap_or_default()
        ));
    }
    let header = elf.elf_header();
    let headers = u64::from(header.e_shentsize(LittleEndian)) * u64::from(header.e_shnum(LittleEndian));
    let padding = (header.e_shoff(LittleEndian) + headers) as usize;
    let segments = elf.segments().map(|segment| segment.file_range());
    let loaded = segments.map(|(at, size)| at + size).max().unwrap_or_default() as usize;
    let latest = image.len().saturating_sub(length) / 16 * 16;
    if latest < loaded {
        return Err(format!("its vDSO has no room for a patch of {length} bytes"));
    }
    let start = padding.max(loaded).next_multiple_of(16).min(latest);
    Ok(Layout {
        original: image.to_vec(),
        clock_functions: entries,
        room: start..start + length,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_functions_are_where_the_loader_finds_them() {
        let place = place("self").unwrap().unwrap();
        for (name, entry) in NAMES.iter().zip(LAYOUT.as_ref().unwrap().clock_functions) {
            let Some(name) = name else { continue };
            let name = std::ffi::CString::new(*name).unwrap();
            // SAFETY: both names are C strings, and the vDSO is loaded in every process.
            let found = unsafe {
                let library = libc::dlopen(c"linux-vdso.so.1".as_ptr(), libc::RTLD_NOW | libc::RTLD_NOLOAD);
                libc::dlsym(library, name.as_ptr())
            };
            let want = (!found.is_null()).then(|| found.addr() - usize::try_from(place.start).unwrap());
            assert_eq!(entry, want, "{name:?}");
        }
    }

    #[test]
    fn a_patch_covers_section_headers_only_if_the_padding_is_too_small() {
        let mut image = own_image().unwrap();
        image.extend([0; 4096]);
        let length = stub::fresh().unwrap().length();
        let roomy = layout(&image, length).unwrap().room;
        assert!(image[roomy.clone()].iter().all(|byte| *byte == 0));
        let without_padding = &image[..roomy.start];
        assert!(layout(without_padding, length).unwrap().room.end <= roomy.start);
        assert!(layout(without_padding, 4096).unwrap_err().contains("no room"));
    }
}
