//! Embeds the files of the folder `entries`.
use std::path::Path;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=entries");
    let mut files = Vec::new();
    for entry in std::env::current_dir()?.join("entries").read_dir()? {
        let path = entry?.path();
        if let Some(name) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".toml")) {
            files.push(format!("({name:?}, include_str!({path:?}))"));
        }
    }
    files.sort();
    let out = std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    std::fs::write(Path::new(&out).join("entries.rs"), format!("&[{}]", files.join(",")))
}
