//! Reads and writes files in folders that a tested process can change.
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Opens a file that a tested process may have replaced. Symbolic links are not followed, and opening a named pipe does
/// not block.
pub fn open_untrusted(options: &mut std::fs::OpenOptions, path: &Path) -> io::Result<File> {
    options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)
}

/// Reads at most 64 KiB of a file that a tested process may have tampered with.
pub fn read_untrusted(path: &Path) -> io::Result<String> {
    io::read_to_string(open_untrusted(File::options().read(true), path)?.take(64 << 10))
}

/// Writes to a file that a tested process may have tampered with.
pub fn write_untrusted(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = open_untrusted(File::options().create(true).write(true).truncate(true), path)?;
    io::Write::write_all(&mut file, content)
}
