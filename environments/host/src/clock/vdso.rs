//! Finds the clock functions in the vDSO, a small library that the kernel maps into each process. Programs use the vDSO
//! to read clocks without a system call.
//!
//! The module also finds the unused space at the end of the vDSO. Splitbrain uses this space for the code that skews
//! the clocks.
use super::stub::{ENTRIES, JUMP, NAMES};
use crate::linux::tree::read_proc;
use object::read::elf::{ElfFile64, FileHeader};
use object::{LittleEndian, Object, ObjectSegment, ObjectSymbol};
use std::ops::Range;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    /// Offsets of the clock functions in the image, in the order of [`NAMES`].
    pub clock_functions: [Option<usize>; ENTRIES],
    /// Unused byte range at the end of the image.
    pub unused_range: Range<usize>,
}

/// Returns the address range of a process's vDSO, or `None` if the process has no vDSO.
pub(super) fn place(pid: i32) -> Result<Option<Range<u64>>, std::io::Error> {
    let maps = read_proc(format!("/proc/{pid}/maps"))?;
    let line = maps.lines().find(|line| line.ends_with("[vdso]"));
    Ok(line.and_then(|line| {
        let (from, to) = line.split_whitespace().next()?.split_once('-')?;
        Some(u64::from_str_radix(from, 16).ok()?..u64::from_str_radix(to, 16).ok()?)
    }))
}

/// Finds the clock functions and the unused space of a vDSO image. Fails if the image cannot be patched.
pub(super) fn layout(image: &[u8]) -> Result<Layout, String> {
    let elf = ElfFile64::<LittleEndian>::parse(image)
        .map_err(|e| format!("its vDSO is not a 64-bit ELF image ({e}); 32-bit programs are not supported"))?;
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
    // The unused space begins after the last segment and after the section headers.
    let header = elf.elf_header();
    let headers = u64::from(header.e_shentsize(LittleEndian)) * u64::from(header.e_shnum(LittleEndian));
    let segments = elf.segments().map(|segment| segment.file_range());
    let ends = segments.chain([(header.e_shoff(LittleEndian), headers)]);
    let end = ends.map(|(at, size)| at.saturating_add(size)).max().unwrap_or(u64::MAX);
    let end = usize::try_from(end).unwrap_or(usize::MAX).min(image.len());
    Ok(Layout {
        clock_functions: entries,
        unused_range: end.next_multiple_of(16).min(image.len())..image.len(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> Vec<u8> {
        let place = place(std::process::id().cast_signed())
            .unwrap()
            .expect("this process has a vDSO");
        let length = usize::try_from(place.end - place.start).unwrap();
        let at = std::ptr::with_exposed_provenance::<u8>(usize::try_from(place.start).unwrap());
        // SAFETY: this range is mapped and readable.
        unsafe { std::slice::from_raw_parts(at, length) }.to_vec()
    }

    #[test]
    fn the_functions_are_where_the_loader_finds_them() {
        let layout = layout(&own()).unwrap();
        let place = place(std::process::id().cast_signed()).unwrap().unwrap();
        for (name, entry) in NAMES.iter().zip(layout.clock_functions) {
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
    fn there_is_room_and_nothing_is_in_it() {
        let image = own();
        let room = layout(&image).unwrap().unused_range;
        assert!(room.len() >= super::super::stub::fresh().unwrap().0.len(), "{room:?}");
        assert!(image[room].iter().all(|byte| *byte == 0));
    }

    #[test]
    fn an_image_that_is_none_is_refused_and_never_read_beyond() {
        assert!(layout(b"\x7fELF\x01\x01 and more").unwrap_err().contains("32-bit"));
        let image = own();
        for cut in 0..image.len() {
            let _ = layout(&image[..cut]);
        }
        let mut state = 1_u64;
        for _ in 0..2_000 {
            let mut image = image.clone();
            for _ in 0..4 {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let at = (state >> 33) as usize % 0x600;
                image[at] = (state >> 20) as u8;
            }
            let _ = layout(&image);
        }
    }
}
