//! The images of the store, and the leases that protect them. Accesses no file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::provisioner::image::digest::Digest;
use crate::provisioner::image::manifest::RuntimeDefaults;
use crate::provisioner::image::reference::ImageName;
use crate::provisioner::image::settings::ImageBackend;
use crate::provisioner::image::upload::UploadedImage;

/// Start of the names of layers for [`ImageBackend::Copy`]. The highest one has all files, and the others are empty.
pub(crate) const MERGED_PREFIX: &str = "merged-";

/// An image whose layers are in the store, as its record describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredImage {
    pub(crate) name: String,
    /// Digest of its configuration.
    pub(crate) id: Digest,
    /// Digest by which its registry serves it. Absent for archives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) digest: Option<Digest>,
    /// Names in the directory `layers`, the lowest first.
    pub(crate) layers: Vec<String>,
    pub(crate) defaults: RuntimeDefaults,
}

impl StoredImage {
    /// Returns the backend for which the image was unpacked.
    pub(crate) fn backend(&self) -> ImageBackend {
        if self.layers.iter().all(|layer| layer.starts_with(MERGED_PREFIX)) {
            ImageBackend::Copy
        } else {
            ImageBackend::Overlay
        }
    }

    pub(crate) fn without_defaults(&self) -> Self {
        let Self { name, id, layers, .. } = self;
        Self {
            name: name.clone(),
            id: id.clone(),
            digest: None,
            layers: layers.clone(),
            defaults: RuntimeDefaults::default(),
        }
    }
}

/// Protects an image from garbage collection, until all clones are dropped.
#[derive(Clone, Debug)]
pub(crate) struct ImageLease {
    pub(crate) image: Arc<StoredImage>,
}

/// An image as one task requests it.
pub(crate) struct ImageRequest {
    /// Name of the image as the task has written it.
    pub(super) given_name: String,
    /// Name of the image in its normalized form.
    pub(super) name: String,
    /// ID on the host of the image's user 0.
    pub(super) first_id: u32,
    pub(super) login: Option<Bytes>,
    /// Whether the task accepts a stored image, without asking the registry.
    pub(super) accepts_stored: bool,
    /// Present if the image comes from the upload store.
    pub(super) upload: Option<UploadedImage>,
}

impl ImageRequest {
    /// Returns the name of the record for a name. A task without the login, or of another team than an upload, must not
    /// get a private image from the store.
    pub(super) fn key(&self, name: &str) -> String {
        let team = self.upload.as_ref().map(|upload| upload.team.as_str().as_bytes());
        let login = team.or(self.login.as_deref()).unwrap_or_default();
        Digest::of([format!("{} {name} ", self.first_id).as_bytes(), login].concat()).hex().to_owned()
    }
}

/// An image with the number of its last use.
struct CatalogEntry {
    image: StoredImage,
    last_use: u64,
}

/// An image under the name of its record.
pub(crate) struct ImageRecord {
    pub(super) key: String,
    pub(super) image: StoredImage,
}

#[derive(Default)]
pub(super) struct Catalog {
    /// Images by the name of their record.
    images: BTreeMap<String, CatalogEntry>,
    uses: u64,
    leases: Vec<Weak<StoredImage>>,
}

impl Catalog {
    pub(super) fn new(records: Vec<ImageRecord>) -> Self {
        let entry = |ImageRecord { key, image }| (key, CatalogEntry { image, last_use: 0 });
        Self { images: records.into_iter().map(entry).collect(), ..Self::default() }
    }

    pub(super) fn lease(&mut self, image: StoredImage) -> ImageLease {
        self.leases.retain(|lease| lease.strong_count() > 0);
        let same = self.leased().find(|other| **other == image);
        let image = same.unwrap_or_else(|| {
            let image = Arc::new(image);
            self.leases.push(Arc::downgrade(&image));
            image
        });
        ImageLease { image }
    }

    /// Returns the stored image that serves a request, and counts its use.
    pub(super) fn find(&mut self, request: &ImageRequest) -> Option<ImageLease> {
        self.uses += 1;
        if !request.accepts_stored {
            return None;
        }
        self.lease_stored(&request.key(&request.name), None).or_else(|| {
            // `NAME:TAG@DIGEST` may have been pulled by its tag.
            let pinned = ImageName::parse(&request.given_name).ok()?;
            let digest = pinned.digest.clone()?;
            let tagged = ImageName { digest: None, ..pinned };
            self.lease_stored(&request.key(&tagged.to_string()), Some(&digest))
        })
    }

    /// Leases the image of a record. With a digest, only that build is accepted.
    fn lease_stored(&mut self, key: &str, digest: Option<&Digest>) -> Option<ImageLease> {
        let entry = self.images.get_mut(key)?;
        if digest.is_some() && entry.image.digest.as_ref() != digest {
            return None;
        }
        entry.last_use = self.uses;
        let image = entry.image.clone();
        Some(self.lease(image))
    }

    /// Adds a pulled image. If its tag has moved, the earlier build stays under its digest, for the jobs that are
    /// pinned to it. Returns the records that have changed.
    pub(super) fn insert(&mut self, request: &ImageRequest, image: &StoredImage) -> Vec<ImageRecord> {
        let key = request.key(&request.name);
        let replaced =
            self.images.insert(key.clone(), CatalogEntry { image: image.clone(), last_use: self.uses });
        let mut changed = vec![ImageRecord { key, image: image.clone() }];
        if let Some(CatalogEntry { image: earlier, last_use }) = replaced
            && earlier.digest.is_some()
            && earlier.digest != image.digest
            && let Ok(tagged) = ImageName::parse(&request.name)
        {
            let name = ImageName { digest: earlier.digest.clone(), ..tagged }.to_string();
            let key = request.key(&name);
            let image = StoredImage { name, ..earlier };
            self.images.insert(key.clone(), CatalogEntry { image: image.clone(), last_use });
            changed.insert(0, ImageRecord { key, image });
        }
        changed
    }

    /// Whether a record still describes the image that the catalog has under its name.
    pub(super) fn is_current(&self, record: &ImageRecord) -> bool {
        self.images.get(&record.key).is_some_and(|entry| entry.image.id == record.image.id)
    }

    /// Removes the least recently used image that has no lease and none of these names. Returns its record.
    pub(super) fn evict(&mut self, excluded: &[String]) -> Option<ImageRecord> {
        let is_unused = |image: &StoredImage| !self.is_used(image) && !excluded.contains(&image.name);
        let unused = self.images.iter().filter(|(_, entry)| is_unused(&entry.image));
        let (key, _) = unused.min_by_key(|(_, entry)| entry.last_use)?;
        let key = key.clone();
        let entry = self.images.remove(&key)?;
        Some(ImageRecord { key, image: entry.image })
    }

    /// Returns the layers that an image or a lease names.
    pub(super) fn needed_layers(&self) -> BTreeSet<String> {
        let mut needed: BTreeSet<String> =
            self.images.values().flat_map(|entry| entry.image.layers.clone()).collect();
        needed.extend(self.leased().flat_map(|image| image.layers.clone()));
        needed
    }

    /// Lists the images by name. An image that several logins have pulled appears once.
    pub(super) fn list(&self) -> Vec<ListedImage> {
        let listed = |entry: &CatalogEntry| ListedImage {
            image: entry.image.without_defaults(),
            in_use: self.is_used(&entry.image),
        };
        let mut all: Vec<ListedImage> = self.images.values().map(listed).collect();
        let identity = |one: &ListedImage| (one.image.name.clone(), one.image.id.to_string());
        all.sort_by_key(identity);
        all.dedup_by_key(|one| identity(one));
        all
    }

    fn leased(&self) -> impl Iterator<Item = Arc<StoredImage>> {
        self.leases.iter().filter_map(Weak::upgrade)
    }

    fn is_used(&self, image: &StoredImage) -> bool {
        self.leased().any(|leased| leased.id == image.id)
    }
}

/// An image in a listing of the catalog.
pub(crate) struct ListedImage {
    pub(super) image: StoredImage,
    pub(super) in_use: bool,
}
