//! Generates `src/generated` from the schemas in `protocol/proto/`, and checks that the committed files are current.
//!
//! The generated files are committed because the compilers of schemas (protox and prost-build, with their dependencies)
//! would take a noticeable part of a first build. After a change of a schema:
//! `UPDATE_GENERATED=1 cargo test-part meseta-wire generated`.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

mod tables;

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;

use prost_types::DescriptorProto;
use tables::Tables;

/// Fields that are rare and large: they are boxed to keep lists of the messages that have them small.
const BOXED: &[&str] = &[
    ".mesos.v1.Resource.disk",
    ".mesos.v1.Offer.Operation.grow_volume",
    ".mesos.v1.Offer.Operation.shrink_volume",
    ".mesos.v1.Offer.Operation.create_disk",
    ".mesos.v1.Offer.Operation.destroy_disk",
];

/// Writes the message types and the tables into a directory.
fn generate(schemas: &Path, out: &Path) -> Result<(), Box<dyn Error>> {
    let mut files: Vec<_> =
        std::fs::read_dir(schemas)?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<_, _>>()?;
    files.sort();
    let mut set = protox::compile(&files, [schemas])?;
    std::fs::write(out.join("tables.rs"), Tables::of(&set).source()?)?;
    // prost marks deprecated fields, which would cause warnings; in these schemas the mark only means that the field's
    // default is not printed.
    for file in &mut set.file {
        file.message_type.iter_mut().for_each(remove_deprecation);
    }
    let mut config = prost_build::Config::new();
    config.bytes(["."]).btree_map(["."]).include_file("wire.rs").out_dir(out);
    for field in BOXED {
        config.boxed(field);
    }
    config.compile_fds(set)?;
    Ok(())
}

fn remove_deprecation(message: &mut DescriptorProto) {
    for field in &mut message.field {
        if let Some(options) = &mut field.options {
            options.deprecated = None;
        }
    }
    message.nested_type.iter_mut().for_each(remove_deprecation);
}

fn files(directory: &Path) -> BTreeMap<String, String> {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let name = |path: &Path| path.file_name().unwrap().to_string_lossy().into_owned();
    entries.map(|path| (name(&path), std::fs::read_to_string(&path).unwrap())).collect()
}

#[test]
fn generated_files_are_current() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let committed = package.join("src/generated");
    if std::env::var_os("UPDATE_GENERATED").is_some() {
        return generate(&package.join("../proto"), &committed).unwrap();
    }
    let fresh = tempfile::tempdir().unwrap();
    generate(&package.join("../proto"), fresh.path()).unwrap();
    let (committed, fresh) = (files(&committed), files(fresh.path()));
    assert!(
        committed.keys().eq(fresh.keys()),
        "{:?} are committed, {:?} generated",
        committed.keys(),
        fresh.keys()
    );
    for (name, text) in &fresh {
        assert!(
            committed[name] == *text,
            "src/generated/{name} is not what the schemas give: run this test with UPDATE_GENERATED=1"
        );
    }
}
