//! Embeds the named plans.
use std::path::Path;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=plans");
    let mut entries = Vec::new();
    for entry in std::env::current_dir()?.join("plans").read_dir()? {
        let path = entry?.path();
        if let Some(name) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".toml")) {
            entries.push(format!("NamedPlan {{ name: {name:?}, text: include_str!({path:?}) }}"));
        }
    }
    entries.sort();
    let out = std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    std::fs::write(Path::new(&out).join("plans.rs"), format!("&[{}]", entries.join(",")))
}
