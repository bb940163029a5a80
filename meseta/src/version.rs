//! Version of the program.

use jiff::Timestamp;
use protocol::wire::common::VersionInfo;

/// Returns the version, the time of the build, and the commit from which the program was built.
pub(crate) fn info() -> VersionInfo {
    let seconds = env!("MESETA_BUILD_TIME").parse().unwrap_or_default();
    let built_at = Timestamp::from_second(seconds).unwrap_or_default();
    VersionInfo {
        git_sha: env!("MESETA_GIT_SHA").to_owned(),
        git_branch: env!("MESETA_GIT_BRANCH").to_owned(),
        // Source: Mesos, such as `2026-11-20 17:01:28 UTC`.
        build_date: built_at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        build_time: built_at.as_duration().as_secs_f64(),
        ..VersionInfo::new(env!("CARGO_PKG_VERSION"))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn version_has_the_time_of_the_build() {
        let info = super::info();
        assert!(info.build_time > 1.7e9, "{info:?}");
        assert!(info.build_date.starts_with("20") && info.build_date.ends_with(" UTC"), "{info:?}");
    }
}
