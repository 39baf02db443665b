//! Finds the Markdown pages of the project, and the commands in them.
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag, TagEnd};
use std::path::{Path, PathBuf};

/// Command that runs the tests without installed services, root or docker.
pub const TEST_COMMAND: &str = "cargo test --workspace --profile fast-build --locked";

/// Returns the root folder of the repository.
pub fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().unwrap()
}

/// Returns the Markdown files below `folder`, without symbolic links, build results and stored runs.
pub fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let kind = entry.file_type().unwrap();
        let path = entry.path();
        if kind.is_dir() && ![".git", "target", "store"].iter().any(|name| path.ends_with(name)) {
            found.extend(pages(&path));
        } else if kind.is_file() && path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Returns the pages whose `sh` blocks run in the module `readme`. The two excluded pages have their own tests.
pub fn tested_pages() -> Vec<PathBuf> {
    let mut pages = pages(&root().join("docs"));
    pages.retain(|page| !page.ends_with("protocols.md") && !page.ends_with("candidate-protocol.md"));
    pages.push(root().join("README.md"));
    pages
}

/// Returns the code blocks with this language.
pub fn blocks(page: &str, language: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut block = None;
    for event in Parser::new(page) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(tag))) if *tag == *language => {
                block = Some(String::new())
            }
            Event::Text(text) => block.iter_mut().for_each(|block| block.push_str(&text)),
            Event::End(TagEnd::CodeBlock) => found.extend(block.take()),
            _ => {}
        }
    }
    found
}

/// Line of an `sh` block.
pub enum Line<'a> {
    /// The program with these arguments, and its stated exit code.
    Splitbrain(&'a str, i32),
    /// The script `fetch` with these arguments.
    Fetch(&'a str),
    /// The script that builds the base image for docker.
    BaseImage,
    /// [`TEST_COMMAND`], which `.ci/run` executes itself.
    Tests,
}

impl Line<'_> {
    /// Returns `None` if the tests cannot run the line. They use no shell.
    pub fn parse(line: &str) -> Option<Line<'_>> {
        let (command, comment) = line.split_once('#').unwrap_or((line, ""));
        let code = comment.trim().strip_prefix("exit ").unwrap_or("0").parse().ok()?;
        let command = command.trim();
        let arguments =
            ["splitbrain ", "cargo run --profile fast-build --locked -- "].map(|start| command.strip_prefix(start));
        match command {
            TEST_COMMAND => Some(Line::Tests),
            "environments/docker/base-image my-debian" => Some(Line::BaseImage),
            _ if command.contains(['\'', '"', '$', '|', '>', '&', ';', '\\']) => None,
            _ => match arguments.into_iter().flatten().next() {
                Some(arguments) => Some(Line::Splitbrain(arguments, code)),
                None => command.strip_prefix("environments/versions/fetch ").map(Line::Fetch),
            },
        }
    }
}
