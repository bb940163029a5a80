//! Bounds of a request that apply before its translation, which multiplies its size.

use api::job_file::limits::MAX_SPEC_BYTES;

/// Maximum number of entries of any list.
pub(crate) const MAX_ARRAY_ITEMS: usize = 10_000;
/// Maximum number of JSON values in a request for Marathon or Metronome.
pub(crate) const MAX_JSON_VALUES: usize = 200_000;
/// Maximum length of the source of a secret, in bytes. Each use of the secret copies it.
pub(crate) const MAX_SECRET_SOURCE_BYTES: usize = 1024;
/// Maximum size of the translated sidecars of a pod, in bytes. It leaves room for fields that the job omits.
pub(crate) const MAX_SIDECARS_BYTES: usize = 4 * MAX_SPEC_BYTES;
/// Maximum length of the path and the query of a request, in bytes. Their filters are applied to each job. Source: the
/// default limit of Jetty, which serves Marathon.
pub(crate) const MAX_TARGET_BYTES: usize = 8 << 10;
