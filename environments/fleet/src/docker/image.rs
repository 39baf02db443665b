//! Selects or builds the image of the containers.
//!
//! If the plan names an image, this image is used without changes. Otherwise, this module builds an image from
//! `environments/docker/Dockerfile`. A built image has the labels of its run, and is removed with the containers.
//!
//! Caveats: a pulled base image is not removed. The build uses the network of the engine's machine, because an
//! isolated network may not reach a package mirror.
use super::engine::{Engine, explain, is_not_found};
use crate::labels::{IMAGE, RUN, label_filter};
use anyhow::{Context, Result, anyhow, bail};
use bollard::Docker;
use bollard::body_full;
use bollard::models::ImageSummary;
use bollard::query_parameters::{
    BuildImageOptions, BuildImageOptionsBuilder, CreateImageOptions, CreateImageOptionsBuilder, ListImagesOptions,
    ListImagesOptionsBuilder, RemoveImageOptions,
};
use futures::StreamExt;
use splitbrain_core::environment;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

const DOCKERFILE: &str = include_str!("../../../docker/Dockerfile");
const DEFAULT_BASE: &str = "debian:bookworm-slim";
const FIND_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to pull or build an image. The build may download packages over a slow connection.
const BUILD_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of output lines in the error message of a failed build.
const OUTPUT_LINES: usize = 12;

/// Returns the id of the image for the containers. Pulls or builds the image if necessary.
pub(super) fn find_or_build(
    engine: &Engine,
    settings: &environment::Docker,
    labels: &HashMap<String, String>,
) -> Result<String> {
    match (&settings.image, &settings.base_image) {
        (Some(_), Some(_)) => {
            bail!("the settings contain both an image and a base image for the containers: remove one of them")
        }
        (Some(image), None) => find_or_pull(
            engine,
            image,
            "pass the name of an existing image with --image (`docker images`), or omit --image to build one",
        ),
        (None, base) => {
            let base = base.as_deref().unwrap_or(DEFAULT_BASE);
            find_or_pull(
                engine,
                base,
                "without a registry, build a base image with `environments/docker/base-image NAME` and pass \
                 `--base-image NAME`",
            )?;
            build(engine, base, labels)
        }
    }
}

/// The name of an image becomes a part of a URL, so other characters could select another function of the engine.
fn is_valid_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-:@".contains(c);
    name.split('/')
        .all(|part| part.starts_with(|c: char| c.is_ascii_alphanumeric()) && part.chars().all(is_allowed))
}

fn find_or_pull(engine: &Engine, name: &str, remedy: &str) -> Result<String> {
    if !is_valid_name(name) {
        bail!("invalid image name '{name}': expected [REGISTRY/]NAME[:TAG]");
    }
    if let Some(id) = find(engine, name)? {
        return Ok(id);
    }
    let (docker, options) = (engine.docker(), pull_options(name));
    let pulled = engine.run(BUILD_TIMEOUT, async move {
        let mut steps = docker.create_image(Some(options), None, None);
        while let Some(step) = steps.next().await {
            step.map_err(explain)?;
        }
        Ok(())
    });
    pulled
        .map_err(|error| anyhow!("the docker engine has no image {name}, and the pull failed ({error:#}): {remedy}"))?;
    find(engine, name)?
        .ok_or_else(|| anyhow!("the docker engine pulled the image {name}, but does not list it: {remedy}"))
}

/// Without a tag, the engine would pull all tags of the repository.
fn pull_options(name: &str) -> CreateImageOptions {
    let last = name.rsplit('/').next().unwrap_or(name);
    let options = CreateImageOptionsBuilder::default().from_image(name);
    if last.contains([':', '@']) {
        options.build()
    } else {
        options.tag("latest").build()
    }
}

/// Returns the id of the image with this name or id. Fails if the image is for another CPU architecture.
fn find(engine: &Engine, name: &str) -> Result<Option<String>> {
    let (docker, name) = (engine.docker(), name.to_string());
    engine.run(FIND_TIMEOUT, async move {
        match docker.inspect_image(&name).await {
            Ok(image) => {
                let architecture = image.architecture.unwrap_or_default();
                if architecture != own_architecture() {
                    bail!(
                        "the image {name} is for {architecture}, but this splitbrain binary is for {own_architecture}",
                        own_architecture = own_architecture()
                    );
                }
                Ok(image.id)
            }
            Err(error) if is_not_found(&error) => Ok(None),
            Err(error) => Err(explain(error).context(format!("failed to inspect the image {name}"))),
        }
    })
}

/// Returns docker's name for the CPU architecture of this program.
fn own_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Returns the image that this run has built.
fn find_built(engine: &Engine, run: &str) -> Result<Option<String>> {
    let (docker, options) = (engine.docker(), list_options(&format!("{RUN}={run}")));
    engine.run(FIND_TIMEOUT, async move {
        let images = docker.list_images(Some(options)).await.map_err(explain);
        let images = images.context("failed to list the docker engine's images")?;
        Ok(images
            .into_iter()
            .max_by_key(|image| image.created)
            .map(|image| image.id))
    })
}

fn list_options(label: &str) -> ListImagesOptions {
    ListImagesOptionsBuilder::default()
        .filters(&label_filter(label))
        .build()
}

fn build(engine: &Engine, base: &str, labels: &HashMap<String, String>) -> Result<String> {
    splitbrain_host::stderr_note!("building the container image from {base}; --image NAME uses an existing image");
    let (docker, options, context) = (engine.docker(), build_options(base), build_context(labels)?);
    let failure = engine.run(BUILD_TIMEOUT, async move {
        let mut output = VecDeque::new();
        let mut steps = docker.build_image(options, None, Some(body_full(context.into())));
        while let Some(step) = steps.next().await {
            match step {
                Ok(step) => keep_last_lines(&mut output, &step.stream.unwrap_or_default()),
                Err(error) => return Ok(Some((explain(error), Vec::from(output)))),
            }
        }
        Ok(None)
    });
    if let Some((error, output)) = failure.with_context(|| format!("failed to build an image from {base}"))? {
        bail!(
            "failed to build an image from {base}: {error:#}; the end of the build output:\n  {output}\nuse a Debian \
             or Ubuntu base image with access to its package mirror, or build one with `environments/docker/base-image \
             NAME` (then `--base-image NAME`)",
            output = output.join("\n  ")
        );
    }
    find_built(engine, &labels[RUN])?
        .ok_or_else(|| anyhow!("the docker engine built an image from {base}, but does not list it"))
}

fn build_options(base: &str) -> BuildImageOptions {
    let arguments = HashMap::from([("BASE", base)]);
    BuildImageOptionsBuilder::default()
        .buildargs(&arguments)
        .networkmode("host")
        .rm(true)
        .forcerm(true)
        .build()
}

/// Creates the build context: a tar archive with the Dockerfile.
fn build_context(labels: &HashMap<String, String>) -> Result<Vec<u8>> {
    // The labels are the first step, so that the image of an interrupted build also has them.
    let labels: String = labels.iter().map(|(key, value)| format!(" {key}={value}")).collect();
    let dockerfile = DOCKERFILE.replacen("\nRUN ", &format!("\nLABEL {IMAGE}=1{labels}\nRUN "), 1);
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(dockerfile.len() as u64);
    header.set_mode(0o644);
    tar.append_data(&mut header, "Dockerfile", dockerfile.as_bytes())?;
    Ok(tar.into_inner()?)
}

fn keep_last_lines(kept: &mut VecDeque<String>, output: &str) {
    for line in output.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if kept.len() == OUTPUT_LINES {
            kept.pop_front();
        }
        kept.push_back(line.to_string());
    }
}

/// Removes the images that earlier versions have cached, and returns their descriptions. An image is not removed
/// if it has a name, or if a container or another image uses it.
pub(super) fn remove_unused(engine: &Engine) -> Result<Vec<String>> {
    let docker = engine.docker();
    engine.run(BUILD_TIMEOUT, async move {
        let mut removed = Vec::new();
        // A parent image can be removed only after its child images, so several passes are necessary.
        loop {
            let before = removed.len();
            for id in unnamed_images(&docker).await? {
                if docker.remove_image(&id, None::<RemoveImageOptions>, None).await.is_ok() {
                    removed.push(format!("image {}", short_id(&id)));
                }
            }
            if removed.len() == before {
                return Ok(removed);
            }
        }
    })
}

async fn unnamed_images(docker: &Docker) -> Result<Vec<String>> {
    let images = docker.list_images(Some(list_options(IMAGE))).await.map_err(explain);
    let images = images.context("failed to list the docker engine's images")?;
    Ok(images
        .into_iter()
        .filter(|image| is_unnamed(image) && !image.labels.contains_key(RUN))
        .map(|image| image.id)
        .collect())
}

/// Returns the first twelve digits of an image id, as docker prints them.
pub(super) fn short_id(id: &str) -> &str {
    let digits = id.strip_prefix("sha256:").unwrap_or(id);
    digits.get(..12).unwrap_or(digits)
}

/// An image with a name belongs to the user.
pub(super) fn is_unnamed(image: &ImageSummary) -> bool {
    // Older engines return the tag `<none>:<none>` instead of an empty list.
    image.repo_tags.iter().all(|tag| tag == "<none>:<none>")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pulls_the_latest_tag_by_default() {
        for (name, tag) in [
            ("debian", Some("latest")),
            ("host:5000/debian", Some("latest")),
            ("host:5000/debian:12", None),
            ("debian@sha256:00", None),
        ] {
            assert_eq!(
                pull_options(name).tag.as_deref().filter(|tag| !tag.is_empty()),
                tag,
                "{name}"
            );
        }
    }

    #[test]
    fn names_cannot_change_the_url() {
        assert!(
            ["debian", "host:5000/a/b_c:1.2", "sha256:00"]
                .into_iter()
                .all(is_valid_name)
        );
        assert!(
            !["../../x", "a/../b", "a?b", "a%2f", "/a", ""]
                .into_iter()
                .any(is_valid_name)
        );
    }
}
