//! Reads the text files that users write, such as plans and baselines.
use splitbrain_core::encoding::utf8_reader;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Reads a file of at most `max_megabytes`, in UTF-8 or in UTF-16 with a byte order mark. Accepts CR as a line end.
pub fn read(path: &Path, max_megabytes: u64) -> Result<String, String> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path);
    let read = file.and_then(|file| file.take((max_megabytes << 20) + 1).read_to_end(&mut bytes));
    if read.map_err(|e| e.to_string())? as u64 > max_megabytes << 20 {
        return Err(format!("the file is larger than {max_megabytes} MB"));
    }
    decode(&bytes)
}

fn decode(saved: &[u8]) -> Result<String, String> {
    let mut bytes = Vec::new();
    utf8_reader(saved)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    let text = std::str::from_utf8(&bytes).map_err(|error| {
        let (valid, rest) = bytes.split_at(error.valid_up_to());
        let line = with_line_feeds(&String::from_utf8_lossy(valid)).split('\n').count();
        format!(
            "line {line} is not UTF-8 (byte {:#04x}): save the file as UTF-8",
            rest[0]
        )
    })?;
    Ok(with_line_feeds(text))
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Replaces a leading `~` with the home directory. A shell does not do this in a plan, or after `=` in a flag.
pub fn expand_home(path: impl AsRef<Path>) -> PathBuf {
    match (path.as_ref().strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.as_ref().to_path_buf(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_and_byte_order_marks_make_no_difference() {
        for bytes in [
            &b"a\nb\n"[..],
            b"a\r\nb\r\n",
            b"a\rb\r",
            b"\xef\xbb\xbfa\nb\n",
            b"\xff\xfea\0\r\0\n\0b\0\n\0",
            b"\xfe\xff\0a\0\n\0b\0\n",
        ] {
            assert_eq!(decode(bytes).unwrap(), "a\nb\n");
        }
    }

    #[test]
    fn another_encoding_gets_its_line_and_a_remedy() {
        let latin = decode(b"a\r\n# Jos\xe9\n").unwrap_err();
        assert_eq!(latin, "line 2 is not UTF-8 (byte 0xe9): save the file as UTF-8");
        assert_eq!(decode(b"\xef\xbb\xbfa\r\n# Jos\xe9\n").unwrap_err(), latin);
    }

    #[test]
    fn only_a_leading_tilde_is_the_home_directory() {
        assert_eq!(expand_home("~/a"), std::env::home_dir().unwrap().join("a"));
        assert_eq!(
            [expand_home("~a"), expand_home("b/~/c")],
            ["~a", "b/~/c"].map(PathBuf::from)
        );
    }
}
