//! Combines the flags of a master with the settings of its cluster, and passes the result to all parts of the process.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use api::settings::{ClusterSettings, SettingChanges, SettingValues};
use backup::BackupSchedule;
use libactor::sync::lock;
use master::core::MasterConfig;
use master::group::{MasterStart, SettingsReader, SettingsUpdate};
use tokio::sync::watch;

use super::flags::MasterFlags;
use super::setting_names::{COMPARED, OF_TERM, is_setting};
use crate::flags::{FlagError, FlagValues, InvalidFlag, invalid};
use crate::login::provider::ProviderLogins;
use crate::node::policy::DaemonPolicy;
use crate::node::report::ProcessInfo;
use crate::program::Plugins;
use crate::scheduler::SchedulerSettings;

/// Secrets of a host, each with the setting without which it has no effect.
const SECRETS_OF_SETTINGS: [(&str, &str); 3] = [
    ("smtp_credential", "smtp_url"),
    ("oidc_client_secret", "oidc_issuer"),
    ("oidc_device_client_secret", "oidc_device_client_id"),
];

/// The settings of a running master.
pub(super) struct MasterSettings {
    own: Arc<FlagValues>,
    plugins: Plugins,
    /// The parts of the configuration that come from the host, which is examined only at the start.
    first_config: MasterConfig,
    logins: Option<Arc<DaemonPolicy>>,
    pub(super) scheduler: SchedulerSettings,
    pub(super) backups: watch::Sender<BackupSchedule>,
    pub(super) provider: watch::Sender<Option<Arc<ProviderLogins>>>,
    adopted: Mutex<AdoptedSettings>,
}

struct AdoptedSettings {
    stored: SettingValues,
    /// All flags that the master uses, with the defaults.
    effective: SettingValues,
    /// The reason why those do not follow the stored values.
    problem: Option<String>,
}

impl MasterSettings {
    /// Lets a master that is about to start follow the settings of its cluster.
    pub(super) fn install(
        own: &Arc<FlagValues>,
        flags: &MasterFlags,
        plugins: Plugins,
        master: &mut MasterStart,
        logins: Option<Arc<DaemonPolicy>>,
    ) -> Result<Arc<Self>, InvalidFlag> {
        let adopted =
            AdoptedSettings { stored: settings_among(own), effective: public_texts(own), problem: None };
        let settings = Arc::new(Self {
            scheduler: SchedulerSettings::new(&flags.scheduler),
            backups: watch::Sender::new(flags.backups.schedule()),
            provider: watch::Sender::new(flags.provider.provider(flags.logins.insecure)?),
            adopted: Mutex::new(adopted),
            own: own.clone(),
            first_config: master.config.clone(),
            plugins,
            logins,
        });
        master.settings = Some(settings.clone());
        Ok(settings)
    }

    fn config(&self, flags: &MasterFlags) -> Result<MasterConfig, InvalidFlag> {
        if flags.authorizer_program().is_some() && flags.permissions.acls.is_some() {
            return Err(invalid("acls", "the program in --authorizers replaces it; remove one of them"));
        }
        master_config(flags, self.plugins, self.first_config.clone())
    }

    fn switch_to(&self, adopted: &mut AdoptedSettings) -> Result<Option<SettingsUpdate>> {
        let had_problem = adopted.problem.take().is_some();
        let mut usable = adopted.stored.clone();
        let values = loop {
            // A value that this master rejects must not cost it all other settings.
            match self.own.with_settings(is_setting, &usable) {
                Err(
                    ref error @ (FlagError::NoSetting { ref name, .. }
                    | FlagError::InvalidValue { ref name, .. }),
                ) => {
                    let rejected = usable.remove(name);
                    let earlier = adopted.effective.get(name).filter(|text| Some(*text) != rejected.as_ref());
                    usable.extend(earlier.map(|text| (name.clone(), text.clone())));
                    adopted.problem = Some(error.to_string());
                }
                result => break result?,
            }
        };
        let effective = public_texts(&values);
        let changes = SettingChanges::between(&adopted.effective, &effective).changes;
        let names: Vec<&str> = changes.iter().map(|change| change.name.as_str()).collect();
        if names.is_empty() && !had_problem {
            return Ok(None);
        }
        let flags: MasterFlags = values.parse()?;
        self.scheduler.replace(&flags.scheduler);
        self.backups.send_replace(flags.backups.schedule());
        let config = self.config(&flags).unwrap_or_else(|error| {
            adopted.problem = Some(error.to_string());
            // Permissions and limits must hold on this master too.
            let rules = flags.model.rules(&flags.permissions.acls.clone().unwrap_or_default());
            MasterConfig { rules, ..self.first_config.clone() }
        });
        // A new client forgets the logins that are under way.
        if had_problem || names.iter().any(|name| name.starts_with("oidc_")) {
            self.provider.send_replace(flags.provider.provider(flags.logins.insecure).unwrap_or_else(
                |error| {
                    adopted.problem = Some(error.to_string());
                    None
                },
            ));
        }
        if let Some(logins) = &self.logins {
            logins.accounts.set_own_rules(config.rules.clone());
            let mut protected = logins.protected();
            flags.logins.protect(&mut protected);
            flags.required_logins.protect(&mut protected);
            logins.set_protected(protected);
        }
        tracing::info!(changed = names.join(","), "settings of the cluster adopted");
        adopted.effective.clone_from(&effective);
        Ok(Some(SettingsUpdate {
            config,
            flags: effective,
            max_event_subscribers: flags.history.max_operator_event_stream_subscribers,
            store_quota: flags.scheduler.store_quota.bytes(),
            rate_limits: flags.rate_limits.clone().unwrap_or_default(),
            keeps_acls: flags.authorizer_program().is_some(),
            needs_new_term: had_problem || names.iter().any(|name| OF_TERM.contains(name)),
        }))
    }

    fn ignored_flags(&self, effective: &SettingValues) -> Vec<String> {
        let mut sentences = Vec::new();
        for own in self.own.given().filter(|own| is_setting(own.name())) {
            let difference = match effective.get(own.name()) {
                Some(text) if *text == own.text => continue,
                Some(_) => "have another value",
                None => "do not have it",
            };
            sentences.push(format!(
                "--{} ({}) has no effect, because the cluster's settings {difference}",
                own.name(),
                own.origin
            ));
        }
        for (secret, setting) in SECRETS_OF_SETTINGS {
            if self.own.is_set(secret) && !effective.contains_key(setting) {
                sentences.push(format!(
                    "--{secret} has no effect, because the cluster's settings have no {setting}"
                ));
            }
        }
        sentences
    }
}

impl SettingsReader for MasterSettings {
    fn first_values(&self) -> SettingValues {
        settings_among(&self.own)
    }

    fn check(&self, values: &SettingValues) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let flags: MasterFlags = self.own.with_settings(is_setting, values)?.parse()?;
        let config = self.config(&flags)?;
        if config.rules.max_time_secs.is_some() && config.rules.default_time_secs > config.rules.max_time_secs
        {
            return Err(invalid("jobs_default_time", "it exceeds jobs_max_time").into());
        }
        if config.rules.acls.reject_all_agents() {
            let problem =
                "they would shut down the agents with their tasks; permit agents in 'register_agents'";
            return Err(invalid("acls", problem).into());
        }
        flags.scheduler.check()?;
        flags.provider.provider(flags.logins.insecure)?;
        Ok(())
    }

    fn adopt(&self, values: &SettingValues) -> Option<SettingsUpdate> {
        let mut adopted = lock(&self.adopted);
        adopted.stored.clone_from(values);
        let update = self.switch_to(&mut adopted).unwrap_or_else(|error| {
            adopted.problem = Some(error.to_string());
            None
        });
        if let Some(error) = &adopted.problem {
            tracing::error!(error, "cannot use all settings of the cluster");
        }
        for sentence in self.ignored_flags(&adopted.effective) {
            tracing::warn!("{sentence}; see 'meseta help cluster settings'");
        }
        update
    }

    fn describe(&self) -> ClusterSettings {
        let adopted = lock(&self.adopted);
        let host_flag = |name: &&str| {
            let secret = self.own.is_set(name).then(|| "...".to_owned());
            Some(((*name).to_owned(), adopted.effective.get(*name).cloned().or(secret)?))
        };
        ClusterSettings {
            values: adopted.stored.clone(),
            ignored_flags: self.ignored_flags(&adopted.effective),
            problem: adopted.problem.clone(),
            host_flags: COMPARED.iter().filter_map(host_flag).collect(),
        }
    }
}

/// Omits the flags, which include secrets.
impl std::fmt::Debug for MasterSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MasterSettings").finish_non_exhaustive()
    }
}

pub(super) fn settings_among(values: &FlagValues) -> SettingValues {
    let settings = values.given().filter(|value| is_setting(value.name()));
    settings.map(|value| (value.name().to_owned(), value.text.clone())).collect()
}

fn public_texts(values: &FlagValues) -> SettingValues {
    ProcessInfo::new(values, None).flags
}

/// Completes a configuration that has the facts of the host. Reads no files.
pub(super) fn master_config(
    flags: &MasterFlags,
    plugins: Plugins,
    of_host: MasterConfig,
) -> Result<MasterConfig, InvalidFlag> {
    let mut config = MasterConfig {
        cluster: flags.cluster.clone(),
        rules: flags.model.rules(&*flags.permissions.acls(flags.logins.insecure)?),
        ..of_host
    };
    flags.required_logins.apply(flags.logins.insecure, &mut config)?;
    flags.offers.apply(&mut config);
    flags.allocator.apply(plugins, &mut config)?;
    flags.priorities.apply(&mut config)?;
    flags.agents.apply(&mut config);
    flags.history.apply(&mut config);
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_value_costs_no_other_setting() {
        let own = Arc::new(
            crate::flags::from_arguments::<MasterFlags>(&["--work_dir=/w", "--jobs_max_time=1hrs"]).unwrap(),
        );
        for (name, text) in
            [("of_a_later_release", "1"), ("jobs_max_time", "a while"), ("allocator", "missing")]
        {
            let mut master = MasterStart::new(MasterConfig::default());
            let settings =
                MasterSettings::install(&own, &own.parse().unwrap(), Plugins::default(), &mut master, None)
                    .unwrap();
            let mut values = settings.first_values();
            values.insert("root_submissions".to_owned(), "false".to_owned());
            values.insert(name.to_owned(), text.to_owned());
            assert!(settings.check(&values).is_err());
            let rules = settings.adopt(&values).unwrap().config.rules;
            assert!(rules.forbids_root && rules.max_time_secs == Some(3600), "{name}");
            assert!(settings.describe().problem.unwrap().contains(name));
        }
    }

    #[test]
    fn flags_that_need_a_restart_are_described_for_the_comparison_of_masters() {
        let describe = |arguments: &[&str]| {
            let own = Arc::new(crate::flags::from_arguments::<MasterFlags>(arguments).unwrap());
            let mut master = MasterStart::new(MasterConfig::default());
            let settings =
                MasterSettings::install(&own, &own.parse().unwrap(), Plugins::default(), &mut master, None);
            settings.unwrap().describe().host_flags
        };
        let usual = describe(&["--work_dir=/w"]);
        let odd = describe(&[
            "--work_dir=/v",
            "--no-jobs",
            "--zk_port=2181",
            "--zk_path=/other",
            "--election_timeout=1secs",
        ]);
        let changes = SettingChanges::between(&usual, &odd).changes;
        let names: Vec<&str> = changes.iter().map(|change| change.name.as_str()).collect();
        assert_eq!(names, ["election_timeout", "jobs", "zk_path"]);
    }

    #[test]
    fn master_without_flags_requires_the_logins_and_the_encryption_of_its_cluster() {
        let own = Arc::new(crate::flags::from_arguments::<MasterFlags>(&["--work_dir=/w"]).unwrap());
        let flags: MasterFlags = own.parse().unwrap();
        let policy = flags.logins.policy(|| flags.required_logins.rules()).unwrap().unwrap();
        let mut master = MasterStart::new(MasterConfig::default());
        let settings =
            MasterSettings::install(&own, &flags, Plugins::default(), &mut master, Some(policy.clone()))
                .unwrap();
        let first = [
            "--work_dir=/w",
            "--require_https",
            "--authenticate_http_readonly=false",
            "--authenticate_agents=true",
        ];
        let stored = settings_among(&crate::flags::from_arguments::<MasterFlags>(&first).unwrap());
        let update = settings.adopt(&stored).unwrap();
        assert!(update.needs_new_term && update.config.authenticate_agents == Some(true));
        let protected = policy.protected();
        assert!(
            protected.requires_https && !protected.read_only && protected.read_write && protected.schedulers
        );
    }
}
