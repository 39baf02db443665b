//! Reads `programs.toml` and the manifests of the client candidates.
use crate::error::{AtPath, FetchError, Result};
use crate::files::Files;
use crate::program::{Build, Builder, Client, Program, is_version_number};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use splitbrain_core::mistyped;
use std::path::{Path, PathBuf};

const CLIENT_MANIFEST: &str = "client.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProgramList {
    program: Vec<Build>,
}

/// The keys of `client.toml` that concern the build.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ClientManifest {
    version: String,
    #[serde(default)]
    other_versions: Vec<String>,
    #[serde(default)]
    servers: String,
    build: Build,
}

/// The programs that can be installed. The first program with a name has the default version.
#[derive(Clone, Debug)]
pub struct Catalog {
    programs: Vec<Program>,
    protocol: Files,
}

impl Catalog {
    /// Returns the programs that the binary contains.
    pub fn embedded() -> Catalog {
        Catalog::new(&Files::embedded(), None).expect("a test checks the embedded manifests")
    }

    /// Reads the programs from a folder with the layout of [`Files::embedded`].
    pub fn read(folder: &Path) -> Result<Catalog> {
        if !folder.join("programs.toml").is_file() {
            return Err(FetchError::Invalid(format!(
                "{} contains no programs.toml: `splitbrain export programs` writes such a folder",
                folder.display()
            )));
        }
        Catalog::new(&Files::read(folder)?, Some(folder))
    }

    fn new(files: &Files, root: Option<&Path>) -> Result<Catalog> {
        let mut catalog = Catalog {
            programs: Vec::new(),
            protocol: files.below("clients/protocol"),
        };
        for build in parse::<ProgramList>(files, "programs.toml", root.unwrap_or(Path::new("")))?.program {
            for version in &build.versions {
                let locks = format!("locks/{}-{version}", build.name);
                catalog.add(Program {
                    name: build.name.clone(),
                    version: version.clone(),
                    build: build.for_version(version),
                    template: build.clone(),
                    is_listed: true,
                    sources: files.clone(),
                    locks: files.below(&locks),
                    lock_folder: root.map(|root| root.join(&locks)),
                    client: None,
                })?;
            }
        }
        let clients = files.below("clients");
        for (path, _) in clients.iter() {
            if let Some((name, CLIENT_MANIFEST)) = path.split_once('/') {
                let folder = root.map(|root| root.join("clients").join(name));
                catalog.add_client_files(name, &clients.below(name), folder)?;
            }
        }
        Ok(catalog)
    }

    /// Adds the client candidate in a user's folder. Returns its name, which is the name of the folder.
    pub fn add_client(&mut self, folder: &Path) -> Result<String> {
        if !folder.join(CLIENT_MANIFEST).is_file() {
            return Err(FetchError::Invalid(format!(
                "{} contains no {CLIENT_MANIFEST}: `splitbrain export curator-latch` writes an example",
                folder.display()
            )));
        }
        let folder = folder.canonicalize().at(folder)?;
        let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        match self.programs.iter().find(|program| program.name == name) {
            Some(known) if known.lock_folder.as_ref() == Some(&folder) => {}
            Some(_) => {
                let folder = folder.display();
                return Err(FetchError::Invalid(format!(
                    "a program with the name {name} exists already: rename the folder {folder}"
                )));
            }
            None => self.add_client_files(&name, &Files::read(&folder)?, Some(folder))?,
        }
        Ok(name)
    }

    fn add_client_files(&mut self, name: &str, files: &Files, folder: Option<PathBuf>) -> Result<()> {
        let manifest: ClientManifest = parse(files, CLIENT_MANIFEST, folder.as_deref().unwrap_or(name.as_ref()))?;
        let template = Build {
            executable: name.to_string(),
            ..manifest.build
        };
        for version in [&manifest.version].into_iter().chain(&manifest.other_versions) {
            let (locks, lock_folder) = match *version == manifest.version {
                true => (files.clone(), folder.clone()),
                false => (files.below(version), folder.as_ref().map(|folder| folder.join(version))),
            };
            self.add(Program {
                name: name.to_string(),
                version: version.clone(),
                build: template.for_version(version),
                template: template.clone(),
                is_listed: true,
                sources: files.clone(),
                locks,
                lock_folder,
                client: Some(Client {
                    protocol: self.protocol.clone(),
                    servers: manifest.servers.clone(),
                }),
            })?;
        }
        Ok(())
    }

    fn add(&mut self, program: Program) -> Result<()> {
        // Names and versions become names of folders that the installer removes.
        let is_plain = |text: &str| {
            text.starts_with(|c: char| c.is_ascii_alphanumeric())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "._+-".contains(c))
        };
        let build = &program.build;
        let needs_main = program.is_client() || build.builder == Builder::Pypi;
        let needs_executable = build.builder != Builder::Maven || build.main.is_some();
        let problem = if !is_plain(&program.name) || !is_plain(&program.version) {
            "the name and the version may contain only letters, digits and the characters . _ + -"
        } else if build.packages.is_empty() {
            "the list `packages` is empty"
        } else if (needs_main || build.main.is_some()) && program.main().is_none() {
            "the key `main` must name a source file in the folder"
        } else if needs_executable && !is_plain(&build.executable) {
            "the key `executable` must be a file name"
        } else {
            self.programs.push(program);
            return Ok(());
        };
        Err(FetchError::Invalid(format!("invalid program {program}: {problem}")))
    }

    /// Returns all programs: first the servers, then the client candidates.
    pub fn programs(&self) -> &[Program] {
        &self.programs
    }

    /// Returns a version of a program, or its default version. The error lists the valid names or versions.
    pub fn find(&self, name: &str, version: Option<&str>) -> Result<&Program> {
        let named = || self.programs.iter().filter(|program| program.name == name);
        if let Some(program) = named().find(|program| version.is_none_or(|version| version == program.version)) {
            return Ok(program);
        }
        let versions = named()
            .map(|program| program.version.as_str())
            .collect::<Vec<_>>()
            .join(", ");
        Err(FetchError::Invalid(match version {
            Some(version) if !versions.is_empty() => format!(
                "{name} '{version}' is not pinned: choose one of {versions}, or add a version as described in \
                 `splitbrain fetch --help`"
            ),
            _ => {
                let mut names: Vec<_> = self.programs.iter().map(|program| program.name.as_str()).collect();
                names.dedup();
                format!("unknown program '{name}': {}", mistyped::expected(name, names))
            }
        }))
    }

    /// Like [`Catalog::find`], but also accepts a version that is not listed. Only the installation shows whether the
    /// package registry has this version.
    pub fn resolve(&self, name: &str, version: Option<&str>) -> Result<Program> {
        match (self.find(name, version), version) {
            (Err(_), Some(version)) if is_version_number(version) => {
                let default = self.find(name, None)?;
                match default
                    .template
                    .packages
                    .iter()
                    .any(|package| package.contains("{version}"))
                {
                    true => default.unlisted(version),
                    false => Err(FetchError::Invalid(format!(
                        "{name} has no version {version}, because none of its packages contains {{version}}"
                    ))),
                }
            }
            (found, _) => found.cloned(),
        }
    }

    /// Returns the servers of a client candidate, if it needs a specific version of them.
    pub fn servers_of(&self, program: &Program) -> Result<Option<&Program>> {
        let servers = program.client.as_ref().map_or("", |client| &client.servers);
        let pinned = servers.split(':').next().and_then(|servers| servers.split_once('@'));
        pinned.map(|(name, version)| self.find(name, Some(version))).transpose()
    }
}

fn parse<T: DeserializeOwned>(files: &Files, name: &str, folder: &Path) -> Result<T> {
    toml::from_slice(files.get(name).unwrap_or_default()).map_err(|error| {
        let file = folder.join(name);
        let error = error.to_string();
        FetchError::Invalid(format!("invalid file {}:\n{}", file.display(), error.trim_end()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_embedded_program_has_its_lock_files_and_servers() {
        let catalog = Catalog::embedded();
        assert!(catalog.programs().iter().filter(|program| program.is_client()).count() >= 19);
        for program in catalog.programs() {
            for name in crate::builders::steps(program.builder()).lock_files {
                assert!(program.lock_file(name).is_ok(), "{program}: {name}");
            }
            catalog.servers_of(program).unwrap();
        }
        let latch = catalog.find("curator-latch", None).unwrap();
        assert_eq!(catalog.servers_of(latch).unwrap().unwrap().name, "zookeeper");
        assert!(
            catalog
                .find("raft-rs", None)
                .unwrap()
                .sources
                .get("Cargo.toml")
                .is_some()
        );
    }

    #[test]
    fn an_unlisted_version_is_built_like_the_default_version() {
        let catalog = Catalog::embedded();
        let etcd = catalog.resolve("etcd", Some("3.5.12")).unwrap();
        assert_eq!(etcd.build.packages, ["go.etcd.io/etcd/server/v3@v3.5.12"]);
        assert!(!etcd.is_listed && etcd.lock_file("go.sum").is_err());
        assert!(catalog.resolve("etcd", Some("3.4.23")).unwrap().is_listed);
        let patroni = catalog.resolve("patroni", Some("3.0.2")).unwrap();
        assert_eq!(patroni.build.packages.last().unwrap(), "psycopg2-binary");
        let latch = catalog.resolve("curator-latch", Some("5.6.0")).unwrap();
        assert_eq!(latch.build.executable, "curator-latch");
        for (name, version, expected) in [
            ("etcd", "3.4.22", "the oldest version is 3.5.0"),
            ("etcd", "3.5.1/..", "is not pinned"),
            ("etc", "3.5.12", "unknown program"),
        ] {
            let error = catalog.resolve(name, Some(version)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn an_invalid_client_folder_is_refused() {
        let manifest = "version = '1'\n[build]\nbuilder = 'pypi'\npackages = ['x']\nmain = 'main.py'\n\
                        licence = 'MIT'\nmegabytes = 1\n";
        let add = |name: &str, manifest: &str| {
            let folder = tempfile::tempdir().unwrap();
            let client = folder.path().join(name);
            crate::files::write(&client.join(CLIENT_MANIFEST), manifest).unwrap();
            crate::files::write(&client.join("main.py"), "").unwrap();
            Catalog::embedded().add_client(&client).map_err(|e| e.to_string())
        };
        assert_eq!(add("mine", manifest).unwrap(), "mine");
        for (name, from, to, expected) in [
            ("etcd", "", "", "exists already"),
            ("mine", "'1'", "'../1'", "only letters"),
            ("mine", "['x']", "[]", "is empty"),
            ("mine", "main.py", "../main.py", "must name a source file"),
            ("mine", "licence", "license", "unknown field `license`"),
        ] {
            let error = add(name, &manifest.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
