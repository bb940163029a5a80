//! Selects the services of a project, and collects what they share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use api::application::Application;
use api::job_file::JobId;

use crate::key::ComposeKey;
use crate::limits::MAX_SERVICES;
use crate::service::{ComposeService, WrittenPaths, check_networks};
use crate::writers::{align_readers, mark_shared_volumes};
use crate::{ImageBuild, LocalReads, RefusalHints};

/// A translated project.
pub struct ComposeApplication {
    /// The jobs, the secrets and the warnings.
    pub application: Application,
    /// The images to build, by the names of their jobs. Until then, these jobs name an image that may not exist.
    pub builds: BTreeMap<JobId, ImageBuild>,
    /// The services whose profiles are not enabled. They have no job in the application.
    pub disabled: BTreeSet<String>,
    /// The keys that the cluster may refuse.
    pub hints: RefusalHints,
    /// The local files and variables that it uses, besides those that the application names.
    pub reads: LocalReads,
}

pub(crate) struct ComposeProject<'a> {
    pub root: ComposeKey<'a>,
    /// The services of the enabled profiles.
    pub services: BTreeMap<&'a str, ComposeKey<'a>>,
    /// The names of the other services.
    disabled: BTreeSet<String>,
    /// The services for whose end another one waits.
    pub one_shots: BTreeSet<&'a str>,
    /// The services for whose health another one waits.
    pub awaited_healthy: BTreeSet<&'a str>,
    /// The further names that `links` give to each service.
    pub linked_names: BTreeMap<&'a str, BTreeSet<String>>,
}

impl<'a> ComposeProject<'a> {
    pub(crate) fn new(root: ComposeKey<'a>, profiles: &BTreeSet<&str>) -> Option<Self> {
        let key = root.get("services");
        let mut services = key.entries();
        if services.is_empty() {
            return key.fail("is missing or empty: put the services under a line 'services:'");
        }
        if services.len() > MAX_SERVICES {
            return key.fail(&format!("has more than {MAX_SERVICES} entries: split the project"));
        }
        let mut disabled: BTreeSet<String> = services.keys().copied().map(str::to_owned).collect();
        let mut unused = profiles.clone();
        services.retain(|_, service| {
            // `entry` leaves the other keys of a disabled service unchecked.
            let own = service.entry("profiles").map(|key| key.strings()).unwrap_or_default();
            unused.retain(|name| *name != "*" && !own.iter().any(|one| one == name));
            own.is_empty()
                || profiles.contains("*")
                || own.iter().any(|name| profiles.contains(name.as_str()))
        });
        disabled.retain(|name| !services.contains_key(name.as_str()));
        for name in unused {
            key.warn(&format!("has no service with the profile '{name}'"));
        }
        if services.is_empty() {
            return key.fail("all have 'profiles': enable one with --profile");
        }
        let mut one_shots = BTreeSet::new();
        let mut awaited_healthy = BTreeSet::new();
        let mut linked_names: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for service in services.values() {
            service.get("profiles");
            for (name, dependency) in service.get("depends_on").entries() {
                let condition = dependency.get("condition").text();
                if condition == Some("service_completed_successfully") {
                    one_shots.insert(name);
                } else if condition == Some("service_healthy") {
                    awaited_healthy.insert(name);
                }
            }
            for (name, alias) in
                service.get("links").items().iter().filter_map(|link| link.text()?.split_once(':'))
            {
                linked_names.entry(name).or_default().insert(alias.to_owned());
            }
        }
        Some(Self { root, services, disabled, one_shots, awaited_healthy, linked_names })
    }

    pub(crate) fn directory(&self) -> &'a Path {
        &self.root.file().directory
    }

    /// Returns the definition of a volume, a secret or a config that a service uses.
    pub(crate) fn definition(
        &self,
        section: &'static str,
        name: &str,
        user: &ComposeKey<'_>,
    ) -> Option<ComposeKey<'a>> {
        let Some(definition) = self.root.get(section).entry(name) else {
            return user.fail(&format!(
                "uses '{name}', which is not defined: add it to '{section}' at the top level"
            ));
        };
        definition.without_effect(&["labels"], "only services have labels");
        Some(definition)
    }

    pub(crate) fn translate(&self, name: String) -> ComposeApplication {
        // The specification defines `version` as a mere comment. The other keys are read on demand.
        for key in ["version", "name", "volumes", "secrets", "configs"] {
            self.root.get(key);
        }
        if name.is_empty() {
            self.root.get("name").refuse("is missing: add a line such as 'name: shop', or use --name");
        }
        self.root.unsupported(&["models"], "run a model server as a service");
        check_networks(&self.root.get("networks"));
        let team = self.root.get("x-meseta").get("team").parse();
        let mut application = Application { name, team, ..Application::default() };
        let builds = self.builds();
        let written = WrittenPaths::of(self);
        for (name, key) in &self.services {
            let service = ComposeService::new(self, name, key.clone());
            application.jobs.push(service.translate(&written, &mut application.secrets));
        }
        mark_shared_volumes(&mut application.jobs);
        align_readers(&mut application.jobs);
        self.root.refuse_unknown_keys();
        ComposeApplication {
            application,
            builds,
            disabled: self.disabled.clone(),
            hints: self.root.log.hints(),
            reads: self.root.log.reads(),
        }
    }

    fn builds(&self) -> BTreeMap<JobId, ImageBuild> {
        let mut builds = BTreeMap::new();
        let mut by_image = BTreeMap::new();
        let image = |service: &ComposeKey<'a>| {
            service.get("image").text().map(|name| name.trim_end_matches(":latest"))
        };
        for (name, service) in &self.services {
            if let Some(build) = ImageBuild::of(service, self) {
                by_image.extend(image(service).map(|image| (image, build.clone())));
                builds.insert(JobId::from(*name), build);
            }
        }
        // A worker often names the image that another service builds.
        for (name, service) in &self.services {
            if let Some(build) = image(service).and_then(|image| by_image.get(image)) {
                builds.entry(JobId::from(*name)).or_insert_with(|| build.clone());
            }
        }
        builds
    }
}
