//! The image, the command, the environment and the labels of a service.

use std::collections::BTreeMap;

use api::job_file::{CommandLine, private_variable};

use super::ComposeService;
use crate::document::{EnvFile, read_text};
use crate::key::ComposeKey;

/// Returns variables. A name without a value gets that of the project's variable, if there is one.
pub(crate) fn passed_variables(key: &ComposeKey<'_>) -> BTreeMap<String, Option<String>> {
    if key.is_used() && !key.is_map() {
        key.refuse("mixes two notations: write each entry as '- NAME=value', or each as 'NAME: value'");
        return BTreeMap::new();
    }
    let mut variables = BTreeMap::new();
    for (name, entry) in key.entries() {
        let value = entry.raw().or_else(|| entry.lookup(name));
        if !name.is_empty() && key.log.charge(&key.file().path, value.map_or(0, str::len)).is_some() {
            variables.insert(name.to_owned(), value.map(str::to_owned));
        }
    }
    variables
}

fn read_env_files(key: &ComposeKey<'_>) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for item in key.items() {
        let name = item.short_or("path");
        let format = item.long("format");
        if format.text().is_some_and(|format| format != "raw") {
            format.refuse("can only be 'raw': correct it, or remove it");
        }
        if item.long("required").boolean() == Some(false) && !name.path().is_some_and(|path| path.exists()) {
            continue;
        }
        if let Some(path) = name.existing_file()
            && let Some(text) = read_text(&path, key.log)
        {
            let file = EnvFile { path: &path, text: &text, is_raw: format.is_used() };
            file.read_into(&mut values, &item.file().variables, key.log);
        }
    }
    values
}

impl ComposeService<'_> {
    pub(super) fn read_process(&mut self) {
        self.read_image();
        self.read_labels();
        let arguments = self.key.get("command").words().unwrap_or_default();
        let entrypoint = self.key.get("entrypoint");
        if let Some(mut words) = entrypoint.words() {
            if words == [""] {
                words.clear();
            }
            words.extend(arguments);
            if words.is_empty() {
                entrypoint.refuse("is empty, which also removes the command of the image: add 'command'");
            }
            self.job.task.command = Some(CommandLine::Words(words));
        } else {
            self.job.task.args = arguments;
        }
        self.job.task.cwd = self.key.get("working_dir").string();
        // Unset variables turn "${UID}:${GID}" into ":", which Docker takes for the default.
        let user = self.key.get("user").text().map(|user| user.trim_end_matches(':'));
        self.job.task.runtime.image_user = user.filter(|user| !user.is_empty()).map(str::to_owned);
        self.job.task.tty = self.key.get("tty").is_true();
        if self.key.get("stdin_open").is_true() && !self.job.task.tty {
            self.key.without_effect(&["stdin_open"], "add 'tty: true' to use 'meseta task attach'");
        }
        self.read_variables();
    }

    /// Only the values that the Compose file itself has are public.
    fn read_variables(&mut self) {
        let env = &mut self.job.task.env;
        for (name, value) in read_env_files(&self.key.get("env_file")) {
            env.insert(name.clone(), private_variable(&name, &value));
        }
        let key = self.key.get("environment");
        for (name, value) in passed_variables(&key) {
            env.remove(&name);
            let Some(value) = value else { continue };
            let is_public = key.entry(&name).is_some_and(|entry| entry.is_set() && !entry.is_private());
            env.insert(name.clone(), if is_public { value } else { private_variable(&name, &value) });
        }
    }

    fn read_image(&mut self) {
        let image = self.key.get("image");
        self.job.task.image = image.string();
        if self.key.get("build").is_set() {
            self.job.task.image.get_or_insert_with(|| format!("localhost/{}", self.name.to_lowercase()));
        } else {
            self.key.without_effect(&["platform"], "each agent pulls the image for its own processor");
        }
        if self.job.task.image.is_none() {
            image.refuse("is missing: name an image, or add 'build'");
        }
        let name = image.text().unwrap_or_default();
        if name.starts_with(['/', ':']) || name.ends_with(['/', ':', '@']) {
            image.refuse(&format!("has the incomplete name '{name}': set its variables"));
        }
        // Docker has one build for each tag, so a pull also updates the other services with that image.
        self.job.task.force_pull = image.is_used()
            && self.project.services.values().any(|service| {
                service.get("pull_policy").text() == Some("always")
                    && service.get("image").text().is_some_and(|other| {
                        other.trim_end_matches(":latest") == name.trim_end_matches(":latest")
                    })
            });
        let policy = self.key.get("pull_policy");
        match policy.text() {
            None | Some("missing" | "if_not_present" | "build" | "always") => {}
            Some(_) => policy.warn("has no effect: agents pull an image if they lack it, or with 'always'"),
        }
        self.key.without_effect(&["pull_refresh_after"], "use 'pull_policy: always'");
    }

    fn read_labels(&mut self) {
        self.job.task.labels = read_env_files(&self.key.get("label_file"));
        for labels in
            [self.key.get("annotations"), self.key.get("deploy").get("labels"), self.key.get("labels")]
        {
            for (name, value) in labels.entries() {
                if name.starts_with("traefik.http.") {
                    labels.warn("has no effect on Traefik, which asks Docker: use 'routes' in 'x-meseta'");
                }
                self.job.task.labels.insert(name.to_owned(), value.raw().unwrap_or_default().to_owned());
            }
        }
    }
}
