//! Flags of `meseta run` for the container of its tasks.

use protocol::Resources;
use protocol::container;
use protocol::wire::v1::container_info::{MesosInfo, Type};
use protocol::wire::v1::volume::{Mode, Source, source};
use protocol::wire::v1::{ContainerInfo, Image, Secret, Volume, secret};

use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};
use crate::run::networks::networks;

pub(super) const FLAGS: FlagGroup = FlagGroup {
    title: "Container",
    flags: &[
        Flag::new(
            "image",
            FlagKind::Text("NAME"),
            "Image to run in, such as python:3.12; without a command, that of the image runs",
        )
        .aliases(&["docker_image"]),
        Flag::new("pull", FlagKind::Switch, "Check for a newer image even if the agent has one")
            .default_value("false"),
        Flag::new(
            "pull_secret",
            FlagKind::Text("SECRET"),
            "Secret with a login for the registry, as Docker's config.json",
        ),
        Flag::new("read_only", FlagKind::Switch, "Make the image read-only, except /tmp and its volumes")
            .default_value("false"),
        Flag::new(
            "network",
            FlagKind::Text("NAME,..."),
            "Networks: host, bridge, none, or those of CNI (default: host; bridge with --publish)",
        )
        .aliases(&["networks"]),
        Flag::new(
            "publish",
            FlagKind::Text("PORT:PORT[/udp],..."),
            "Map a port that the agent offers to one of the container",
        )
        .repeatable(),
        Flag::new(
            "volume",
            FlagKind::Text("SOURCE:PATH[:ro],..."),
            "Mount a path of the agent's host or of the sandbox, or 'tmpfs'",
        )
        .repeatable(),
    ],
};

/// Adds the flags to a container, and its published ports to the resources.
pub(super) fn describe(
    flags: &Flags,
    base: Option<ContainerInfo>,
    resources: &mut Resources,
) -> Result<Option<ContainerInfo>, FlagError> {
    let plain = ContainerInfo { r#type: Type::Mesos.into(), ..Default::default() };
    let mut info = base.unwrap_or_else(|| plain.clone());
    let list = |name| flags.text(name).into_iter().flat_map(|text| text.split(','));
    info.mesos = image(flags)?;
    for text in list("volume") {
        info.volumes.push(
            volume(text).ok_or_else(|| flags.invalid("volume", "expected SOURCE:PATH, or SOURCE:PATH:ro"))?,
        );
    }
    let networks = networks(list("network"), list("publish"), resources);
    info.network_infos.extend(networks.map_err(|problem| flags.invalid("publish", problem))?);
    Ok((info != plain).then_some(info))
}

fn image(flags: &Flags) -> Result<Option<MesosInfo>, FlagError> {
    let Some(name) = flags.text("image") else {
        let needless = ["pull", "pull_secret", "read_only"].into_iter().find(|name| flags.is_set(name));
        return needless.map_or(Ok(None), |name| Err(flags.invalid(name, "needs --image")));
    };
    let mut image = Image { cached: Some(!flags.switch("pull")), ..container::image(name) };
    image.docker.get_or_insert_default().config = flags.text("pull_secret").map(|name| {
        let reference = Some(secret::Reference { name: name.into(), key: None });
        Secret { r#type: Some(secret::Type::Reference.into()), reference, value: None }
    });
    Ok(Some(MesosInfo {
        image: Some(image),
        read_only: flags.switch("read_only").then_some(true),
        working_dir: flags.text("cwd").map(Into::into),
    }))
}

pub(super) fn volume(text: &str) -> Option<Volume> {
    let (from, path, mode) = match text.split(':').collect::<Vec<_>>()[..] {
        [from, path] | [from, path, "rw"] => (from, path, Mode::Rw),
        [from, path, "ro"] => (from, path, Mode::Ro),
        _ => return None,
    };
    let source =
        (from == "tmpfs").then(|| Source { r#type: Some(source::Type::Tmpfs.into()), ..Default::default() });
    Some(Volume {
        mode: mode.into(),
        container_path: path.into(),
        host_path: source.is_none().then(|| from.into()),
        source,
        image: None,
    })
}
