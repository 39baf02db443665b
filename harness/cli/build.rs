//! Refuses other systems than Linux, finds the git commit of the source, and embeds the files for `splitbrain export`.
use std::path::Path;
use std::process::Command;

fn main() -> std::io::Result<()> {
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=Splitbrain runs only on Linux, because it uses namespaces and ptrace: use its Dockerfile, \
             or a Linux virtual machine"
        );
        return Ok(());
    }
    name_commit();
    // Each folder in `shipped` contains links to files of other folders, or is a link itself.
    println!("cargo::rerun-if-changed=shipped");
    let root = std::env::current_dir()?.join("shipped");
    let mut entries = Vec::new();
    for folder in root.read_dir()? {
        for file in folder?.path().read_dir()? {
            let path = file?.path();
            let name = path.strip_prefix(&root).unwrap_or(&path).display().to_string();
            if path.is_file() && !name.ends_with(".md") && !name.contains("/.") {
                entries.push(format!("({name:?}, include_bytes!({path:?}))"));
            }
        }
    }
    entries.sort();
    let out = std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    std::fs::write(Path::new(&out).join("shipped.rs"), format!("&[{}]", entries.join(",")))
}

/// A package has the commit in a file, and a checkout has it in git. For other sources, the variable
/// `SPLITBRAIN_COMMIT` can name it.
fn name_commit() {
    println!("cargo::rerun-if-env-changed=SPLITBRAIN_COMMIT");
    let commit = std::env::var("SPLITBRAIN_COMMIT")
        .ok()
        .or_else(of_package)
        .or_else(of_checkout);
    println!(
        "cargo::rustc-env=SPLITBRAIN_COMMIT={:.8}",
        commit.as_deref().unwrap_or("unknown")
    );
}

fn of_package() -> Option<String> {
    let info = std::fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(info.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_string())
}

fn of_checkout() -> Option<String> {
    // An unpacked archive can lie inside another repository, which does not track this file.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    for name in ["HEAD", "logs/HEAD"] {
        let file = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&file).exists() {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_string())
}
