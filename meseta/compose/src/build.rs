//! Translates `build` into the options that buildah and Docker share. The command line runs the builder.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::key::ComposeKey;
use crate::project::ComposeProject;
use crate::service::{extra_hosts, passed_variables, ulimits};

/// An image to build.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageBuild {
    /// An absolute directory, or the URL of a repository.
    pub context: String,
    /// The instructions for the builder.
    pub recipe: BuildRecipe,
    /// Options of the builder, each written as `--name=value`.
    pub options: Vec<String>,
    /// The secrets that the instructions can mount, by their IDs.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// The name that the file gives to the image. A registry may have it too.
    pub image: Option<String>,
}

/// The Dockerfile of a build.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BuildRecipe {
    /// The file that the builder finds in the context.
    Default,
    /// The file with this path.
    File(PathBuf),
    /// A text in the Compose file.
    Inline(String),
}

/// The source of a secret that a build uses.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum BuildSecret {
    /// The content of a file.
    File(PathBuf),
    /// The value of a variable.
    Value(String),
}

/// Reports whether a builder downloads a context. It takes any other text for a path, even one with `://`.
fn is_remote(context: &str) -> bool {
    let starts = ["http://", "https://", "git://", "ssh://", "git@", "docker-image://"];
    // With dots, a local directory of such a name would lead anywhere.
    starts.iter().any(|start| context.starts_with(start)) && !context.split('/').any(|part| part == "..")
}

fn location(key: &ComposeKey<'_>) -> String {
    let text = key.text().unwrap_or(".");
    if is_remote(text) {
        return text.to_owned();
    }
    if let Some(image) = text.strip_prefix("oci-layout://") {
        // A tag or a digest follows the directory.
        let version = &image[image.find([':', '@']).unwrap_or(image.len())..];
        let directory = key.file().resolve(&image[..image.len() - version.len()]);
        if version.contains('/') || directory.to_string_lossy().contains([':', '@']) {
            key.refuse("has ':' or '@' in the name of a directory: rename that directory");
        }
        key.log.note_path(&directory);
        return format!("oci-layout://{}{version}", directory.display());
    }
    if text.contains("://") {
        key.refuse("is no URL of a remote repository or image: write the path of a directory");
    }
    let path = key.file().resolve(text);
    key.log.note_path(&path);
    path.display().to_string()
}

impl ImageBuild {
    /// Returns the build of a service, unless its image is pulled.
    pub(crate) fn of(service: &ComposeKey<'_>, project: &ComposeProject<'_>) -> Option<Self> {
        let key = Some(service.get("build")).filter(ComposeKey::is_set)?;
        let context = location(&key.get("context"));
        let directory = (!is_remote(&context)).then(|| PathBuf::from(&context));
        let is_missing = directory.as_ref().is_some_and(|directory| !directory.is_dir());
        let recipe = match (key.get("dockerfile").text(), key.get("dockerfile_inline").string()) {
            (None, None) => BuildRecipe::Default,
            (Some(file), None) => {
                let path = directory.unwrap_or_default().join(file);
                key.log.note_path(&path);
                BuildRecipe::File(path)
            }
            (_, Some(text)) => {
                key.without_effect(&["dockerfile"], "'dockerfile_inline' replaces it");
                BuildRecipe::Inline(text)
            }
        };
        let mut options = options(&key);
        options.extend(service.get("platform").text().map(|platform| format!("--platform={platform}")));
        let secrets = secrets(&key.get("secrets"), project);
        let image = service.get("image").string();
        if image.is_some() && service.get("pull_policy").text() == Some("always") {
            key.warn("has no effect: 'pull_policy' is 'always'");
            return None;
        }
        if is_missing && image.is_some() {
            key.warn(&format!("has no effect: {context} does not exist, so the image is pulled"));
            return None;
        }
        if is_missing {
            key.warn(&format!("needs the directory {context}: create it before you run 'meseta up'"));
        }
        Some(Self { context, recipe, options, secrets, image })
    }
}

fn options(key: &ComposeKey<'_>) -> Vec<String> {
    let mut options = Vec::new();
    for (name, flag) in [
        ("target", "target"),
        ("network", "network"),
        ("shm_size", "shm-size"),
        ("tags", "tag"),
        ("ssh", "ssh"),
    ] {
        options.extend(key.get(name).strings().iter().map(|value| format!("--{flag}={value}")));
    }
    for entry in key.get("ssh").strings() {
        // An entry names files with keys, or else stands for the user's SSH agent.
        let paths = entry.split_once('=').map_or("", |(_, paths)| paths);
        for path in paths.split(',') {
            if path.is_empty() {
                key.log.note_variable("SSH_AUTH_SOCK");
            } else {
                key.log.note_path(Path::new(path));
            }
        }
    }
    for (name, flag) in [("no_cache", "--no-cache"), ("pull", "--pull")] {
        options.extend(key.get(name).is_true().then(|| flag.to_owned()));
    }
    for (name, value) in passed_variables(&key.get("args")) {
        options.extend(value.map(|value| format!("--build-arg={name}={value}")));
    }
    for (name, value) in key.get("labels").entries() {
        options.push(format!("--label={name}={}", value.raw().unwrap_or_default()));
    }
    for (name, address) in extra_hosts(&key.get("extra_hosts")) {
        options.push(format!("--add-host={name}:{address}"));
    }
    for (name, bounds) in ulimits(&key.get("ulimits")) {
        options.push(format!("--ulimit={name}={bounds}"));
    }
    for (name, context) in key.get("additional_contexts").entries() {
        if context.text().is_some_and(|text| text.starts_with("service:")) {
            context.refuse("cannot name a service: make that image a stage of this Dockerfile");
        }
        options.push(format!("--build-context={name}={}", location(&context)));
    }
    key.without_effect(&["cache_from", "cache_to"], "builds use the local cache");
    key.without_effect(
        &["platforms"],
        "the image is built for the service's 'platform', or for that of this machine",
    );
    key.without_effect(&["provenance", "sbom"], "uploaded images have no attestations");
    key.without_effect(&["isolation"], "it is for Windows");
    key.unsupported(
        &["privileged", "entitlements"],
        "build and push the image yourself, and name it in 'image'",
    );
    options
}

fn secrets(key: &ComposeKey<'_>, project: &ComposeProject<'_>) -> BTreeMap<String, BuildSecret> {
    let mut secrets = BTreeMap::new();
    for item in key.items() {
        if item.is_map() {
            item.without_effect(&["uid", "gid", "mode"], "the Dockerfile chooses it");
        }
        let target = item.long("target").text();
        let Some(name) = item.short_or("source").required() else { continue };
        let Some(definition) = project.definition("secrets", name, &item) else { continue };
        let path = definition.get("file").path().inspect(|path| key.log.note_path(path));
        // The builder would take the text after a comma for another option, such as another source.
        if target.unwrap_or(name).contains(',')
            || path.as_ref().is_some_and(|path| path.to_string_lossy().contains(','))
        {
            item.refuse("has a comma in its name or in the path of its file: rename it");
        }
        let file = path.map(BuildSecret::File);
        let value = definition.get("environment").variable().map(BuildSecret::Value);
        if definition.get("external").is_used() {
            item.refuse("cannot use a secret of the cluster: define it with 'file' or 'environment'");
        }
        definition.get("name");
        secrets.extend(file.or(value).map(|secret| (target.unwrap_or(name).to_owned(), secret)));
    }
    secrets
}
