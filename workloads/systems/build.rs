//! Embeds the manifest of each folder in `workloads/clients`, so that a new client candidate needs no Rust code.
use std::path::Path;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=../clients");
    let mut entries = Vec::new();
    for folder in Path::new("../clients").canonicalize()?.read_dir()? {
        let folder = folder?;
        let (name, manifest) = (folder.file_name(), folder.path().join("client.toml"));
        if manifest.is_file() {
            entries.push(format!("({name:?}, include_str!({manifest:?}))"));
        }
    }
    entries.sort();
    let out = std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    std::fs::write(Path::new(&out).join("clients.rs"), format!("&[{}]", entries.join(",")))
}
