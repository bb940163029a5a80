//! Pulls an image: finds it in its sources, and downloads and unpacks the layers that the store lacks.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use libactor::sync::lock;

use super::archive::ImageArchive;
use super::digest::Digest;
use super::error::PullError;
use super::manifest::{self, Descriptor};
use super::puller::Puller;
use super::reference::{DOCKER_HUB, ImageName, is_url};
use super::registry::{Repository, Resolution, web_client};
use super::settings::ImageBackend;
use super::store::catalog::{ImageLease, MERGED_PREFIX, StoredImage};
use super::store::directory::EMPTY_LAYER;
use super::upload::UploadedImage;
use super::{layer, login};
use crate::downloads::retry::{RETRY_TIME, Retries, Trouble, is_temporary};
use crate::host::files;
use crate::host::os::DiskSpace;
use crate::plan::Overlay;

/// Maximum number of layers of an image. Source: Docker.
const MAX_LAYERS: usize = 128;
/// Number of layers of one image that are downloaded at once. Source: Docker.
const PARALLEL_DOWNLOADS: usize = 3;

/// The layers of an image in their source.
enum LayerSource {
    Registry(Repository, Vec<Descriptor>),
    Archive(ImageArchive, Vec<PathBuf>),
}

impl Puller<'_> {
    /// Tries the sources of the image in order. May block for a long time.
    pub(super) fn pull(&self, upload: Option<&UploadedImage>) -> Result<ImageLease, PullError> {
        if let Some(upload) = upload {
            return Ok(self.load(ImageArchive::receive(upload.open()?, self)?)?);
        }
        if is_url(self.name) {
            return Ok(self.pull_url()?);
        }
        let image = ImageName::parse(self.name)?;
        let sources = self.sources(&image);
        let mut errors = Vec::new();
        let mut troubled = Vec::new();
        for (index, source) in sources.iter().enumerate() {
            // A mirror in trouble must not delay the sources after it.
            let retry_time = if index + 1 < sources.len() { Duration::ZERO } else { RETRY_TIME };
            match self.pull_from(source, &image, retry_time) {
                Ok(lease) => return Ok(lease),
                Err(error) if !source.starts_with('/') && Trouble::of_error(&error).is_some() => {
                    troubled.push((source, error))
                }
                Err(error) => errors.push((source, error)),
            }
        }
        for (source, error) in troubled {
            let waited = self.progress.wait(&mut Retries::new(RETRY_TIME), error);
            match waited.and_then(|()| self.pull_from(source, &image, RETRY_TIME)) {
                Ok(lease) => return Ok(lease),
                Err(error) => errors.push((source, error)),
            }
        }
        Err(PullError::Sources {
            messages: errors.iter().map(|(source, error)| describe_failure(source, error)).collect(),
            is_temporary: errors.iter().any(|(_, error)| is_temporary(error)),
        })
    }

    fn sources<'s>(&'s self, image: &'s ImageName) -> &'s [String] {
        if image.registry.is_some() { image.registry.as_slice() } else { &self.store.settings.registries }
    }

    /// Asks the first registry that has the image whether its tag still names a build. Repeats no request.
    pub(super) fn is_latest(&self, build: &Digest) -> Result<bool, PullError> {
        let image = ImageName::parse(self.name)?;
        let mut messages = Vec::new();
        let is_registry = |source: &&String| !source.starts_with('/') && !source.starts_with("hdfs://");
        for source in self.sources(&image).iter().filter(is_registry) {
            match self.in_repository(source, &image, |repository| repository.confirms(&image, build)) {
                Ok(is_latest) => return Ok(is_latest),
                Err(error) => messages.push(describe_failure(source, &error)),
            }
        }
        Err(PullError::Sources { messages, is_temporary: false })
    }

    fn pull_url(&self) -> io::Result<ImageLease> {
        let client = web_client(self.name, self);
        let receive = || {
            self.progress.received_bytes.store(0, Relaxed);
            let reply = client.get(self.name, &[])?.unless_busy()?.success()?;
            ImageArchive::receive(self.progress.watch(reply.into_reader()), self)
        };
        self.load(self.progress.retry(RETRY_TIME, receive)?)
    }

    pub(super) fn load(&self, archive: ImageArchive) -> io::Result<ImageLease> {
        let (config, layers) = archive.resolve(self.name)?;
        self.assemble(&config, None, layers.len(), &LayerSource::Archive(archive, layers))
    }

    /// Pulls from one source. `retry_time` applies to the search for the image; its layers always get all attempts.
    fn pull_from(&self, source: &str, image: &ImageName, retry_time: Duration) -> io::Result<ImageLease> {
        if source.starts_with('/') {
            return self.load(ImageArchive::find(Path::new(source), image, self)?);
        }
        if source.starts_with("hdfs://") {
            return self.load(ImageArchive::from_hdfs(source, image, self)?);
        }
        let resolve = |repository: Repository| {
            repository.resolve(image, self.progress, retry_time).map(|resolved| (repository, resolved))
        };
        let (repository, Resolution { digest, config, layers }) =
            self.in_repository(source, image, resolve)?;
        self.assemble(&config, Some(digest), layers.len(), &LayerSource::Registry(repository, layers))
    }

    /// Sends a request to the repository in which a registry has an image.
    fn in_repository<T>(
        &self,
        source: &str,
        image: &ImageName,
        request: impl Fn(Repository) -> io::Result<T>,
    ) -> io::Result<T> {
        let send = |name: String| request(Repository::new(source, name, self)?);
        // Mirrors of Docker Hub have official images in `library`. Other default registries need no prefix, as in Mesos.
        let is_official = image.registry.is_none() && !image.repository.contains('/');
        match is_official.then(|| send(format!("library/{}", image.repository))) {
            Some(Err(error))
                if login::host(source) != DOCKER_HUB[0]
                    && matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) =>
            {
                send(image.repository.clone())
            }
            Some(result) => result,
            None => send(image.repository.clone()),
        }
    }

    fn assemble(
        &self,
        config: &[u8],
        digest: Option<Digest>,
        count: usize,
        source: &LayerSource,
    ) -> io::Result<ImageLease> {
        let (defaults, contents) = manifest::parse_config(config)?;
        if contents.len() != count || count > MAX_LAYERS {
            return Err(io::Error::other(format!(
                "its manifest has {count} layers and its configuration {}; they must agree, and be at most {MAX_LAYERS}",
                contents.len()
            )));
        }
        // An unpacked layer depends on all layers below it, and on the owners of its files.
        let mut origin = self.first_id.to_string();
        let mut prefix = "";
        if self.store.backend()? == ImageBackend::Copy {
            // A merged layer also depends on those above it.
            origin.extend(contents.iter().map(Digest::to_string));
            prefix = MERGED_PREFIX;
        }
        let chain = contents.iter().scan(Digest::of(origin), |below, content| {
            *below = Digest::of(format!("{below} {content}"));
            Some(format!("{prefix}{}", below.short()))
        });
        // The query of a URL may be a signature.
        let name = self.name.split('?').next().unwrap_or_default().to_owned();
        lock(&self.progress.digest).clone_from(&digest);
        let image = StoredImage {
            name,
            id: Digest::of(config),
            digest,
            layers: chain.collect(),
            defaults,
            team: self.team.clone(),
            is_public: self.is_public,
        };
        let lease = self.keeper.lease(image)?;
        let layers = &lease.image.layers;
        // A team that only knows the digest of another team's private layer must download the layer like a new one.
        let missing = || -> io::Result<Vec<usize>> {
            let known = self.keeper.known_layers(self.team)?;
            let is_usable = |layer: &String| {
                (self.team.is_default() || known.contains(layer))
                    && self.store.path("layers").join(layer).exists()
            };
            Ok((0..count).filter(|index| !is_usable(&layers[*index])).collect())
        };
        let _claim =
            self.keeper.claim(missing()?.iter().map(|index| self.own_name(&layers[*index])).collect())?;
        let missing = missing()?;
        let added = match lease.image.backend() {
            ImageBackend::Overlay => self.add_layers(source, layers, &missing, |archive, index| {
                self.unpack(archive, &contents[index], &layers[..=index])
            }),
            ImageBackend::Copy if missing.is_empty() => Ok(()),
            ImageBackend::Copy => self.add_merged(source, layers, &contents),
        };
        // The next pull continues the downloads of a cancelled one.
        if added.is_err() && self.progress.check().is_ok() {
            for index in missing {
                files::remove(&self.store.path("downloads").join(self.own_name(&layers[index])))?;
            }
        }
        added?;
        self.keeper.add_known_layers(&lease);
        Ok(lease)
    }

    /// Unpacks all layers into the highest one. `contents` are the digests of the uncompressed layers.
    fn add_merged(&self, source: &LayerSource, layers: &[String], contents: &[Digest]) -> io::Result<()> {
        let Some((name, below)) = layers.split_last() else { return Ok(()) };
        self.stage(name, Vec::new(), |overlay| {
            let mut bytes = 0;
            self.add_layers(source, layers, &Vec::from_iter(0..layers.len()), |archive, index| {
                bytes += layer::unpack(archive, &contents[index], overlay, self)?;
                Ok(())
            })?;
            Ok(bytes)
        })?;
        below.iter().try_for_each(|name| files::create_private(&self.store.path("layers").join(name)))
    }

    /// Passes the archives of the layers with these indices to `unpack`, in their order. Each one is unpacked while
    /// the later ones are downloaded.
    fn add_layers(
        &self,
        source: &LayerSource,
        layers: &[String],
        missing: &[usize],
        mut unpack: impl FnMut(&mut (dyn Read + Send), usize) -> io::Result<()>,
    ) -> io::Result<()> {
        let download = |index: usize| self.store.path("downloads").join(self.own_name(&layers[index]));
        self.progress.layers.store(layers.len(), Relaxed);
        let mut add = |index: usize| {
            self.progress.unpacking.store(index + 1, Relaxed);
            let unpacked = match source {
                LayerSource::Registry(..) => unpack(&mut File::open(download(index))?, index),
                LayerSource::Archive(archive, all) => unpack(&mut archive.member(&all[index])?, index),
            };
            self.progress.unpacking.store(0, Relaxed);
            files::remove(&download(index))?;
            unpacked.map_err(|error| io::Error::other(format!("cannot unpack layer {}: {error}", index + 1)))
        };
        let LayerSource::Registry(repository, all) = source else {
            return missing.iter().copied().try_for_each(add);
        };
        self.prepare_downloads(missing.iter().map(|index| &all[*index]))?;
        let queue = Mutex::new(VecDeque::from_iter(missing.iter().copied()));
        let queue = &queue;
        let (sender, results) = sync_channel(missing.len());
        std::thread::scope(|scope| {
            for sender in std::iter::repeat_n(sender, PARALLEL_DOWNLOADS) {
                std::thread::Builder::new().name("image-download".into()).spawn_scoped(scope, move || {
                    loop {
                        let Some(index) = lock(queue).pop_front() else { return };
                        let result = repository.download(&all[index], &download(index), self);
                        if result.is_err() {
                            lock(queue).clear();
                        }
                        sender.send(result.map(|()| index)).expect("the results must outlive the downloads");
                    }
                })?;
            }
            let mut arrived = BTreeSet::new();
            let added = missing.iter().try_for_each(|index| {
                while !arrived.contains(index) {
                    arrived.insert(results.recv().expect("a download must not panic")?);
                }
                add(*index)
            });
            lock(queue).clear();
            added
        })
    }

    /// Makes room for the downloads of some layers, and records their size.
    fn prepare_downloads<'a>(&self, layers: impl Iterator<Item = &'a Descriptor>) -> io::Result<()> {
        let bytes = layers.fold(0, |sum, layer| layer.size.saturating_add(sum));
        let disk = DiskSpace::at(&self.store.path("downloads"))?;
        // Such a pull would remove all unused images in vain.
        if (1..bytes).contains(&disk.bytes.total) {
            let message = format!(
                "the disk of the agent is too small: it has {} MB, and the image needs more than {} MB",
                disk.bytes.total >> 20,
                bytes >> 20
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        }
        self.ensure_room(disk)?;
        self.progress.total_bytes.store(bytes, Relaxed);
        Ok(())
    }

    /// Unpacks the last of these layers. It appears in the store only if it is complete.
    pub(super) fn unpack(
        &self,
        archive: impl Read + Send,
        content: &Digest,
        layers: &[String],
    ) -> io::Result<()> {
        let (name, below) = layers.split_last().expect("the layer is among the layers");
        let below = [&[EMPTY_LAYER.to_owned()], below].concat();
        self.stage(name, below, |overlay| layer::unpack(archive, content, overlay, self))
    }

    /// Stores the changes that `fill` makes to the layers `below` as a new layer. `fill` returns their size in bytes.
    fn stage(
        &self,
        name: &str,
        below: Vec<String>,
        fill: impl FnOnce(&Overlay) -> io::Result<u64>,
    ) -> io::Result<()> {
        let overlay = Overlay {
            changes: None,
            store: self.store.path("layers"),
            layers: below,
            directory: self.store.path("staging").join(self.own_name(name)),
            first_id: self.first_id,
            stored_first_id: None,
        };
        files::remove(&overlay.directory)?;
        self.ensure_room(DiskSpace::at(&overlay.store)?)?;
        let unpacked = fill(&overlay).and_then(|bytes| {
            fs::write(self.store.path("sizes").join(name), bytes.to_string())?;
            self.store.add_layer(&overlay.directory.join("upper"), name)
        });
        unpacked.and(files::remove(&overlay.directory))
    }
}

fn describe_failure(source: &str, error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::PermissionDenied {
        format!(
            "{source}: {error}; check the name of the image and the login. A private image needs a pull secret with an entry for its registry"
        )
    } else {
        format!("{source}: {error}")
    }
}
