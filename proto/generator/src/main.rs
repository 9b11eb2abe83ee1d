//! Generates `src/generated`, `openapi.json` and `REFERENCE.md` from the `.proto` files. It uses protox, so protoc need not be
//! installed. With `--check`, it writes nothing and fails if a committed file is out of date.

mod api;
mod openapi;
mod reference;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::{env, fs};

use api::Api;

/// The files that, with their imports, define everything that clients may call.
const PUBLIC: [&str; 3] = ["v3lock.proto", "v3election.proto", "baton.proto"];
const GENERATED: &str = "src/generated";

/// File contents by their path in the package.
type Files = BTreeMap<String, Vec<u8>>;

fn main() -> Result<(), Box<dyn Error>> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let fresh = tempfile::tempdir()?;
    generate(&package.join("proto"), fresh.path())?;

    let (mut old, mut new) = (code(&package.join(GENERATED))?, code(fresh.path())?);
    for (name, text) in documentation(&package.join("proto"))? {
        if let Ok(content) = fs::read(package.join(name)) {
            old.insert(name.into(), content);
        }
        new.insert(name.into(), text.into_bytes());
    }
    let stale: BTreeSet<_> = (old.keys().chain(new.keys()))
        .filter(|name| old.get(*name) != new.get(*name))
        .map(String::as_str)
        .collect();
    if env::args().any(|arg| arg == "--check") && !stale.is_empty() {
        let names = Vec::from_iter(stale).join(", ");
        return Err(format!("out of date in proto/: {names}; run this without --check").into());
    }
    // Unchanged files keep their modification time, so that Cargo does not rebuild the workspace.
    for name in stale {
        match new.get(name) {
            Some(content) => fs::write(package.join(name), content)?,
            None => fs::remove_file(package.join(name))?,
        }
    }
    Ok(())
}

/// Returns the name and the text of each document about `baton.v1`.
fn documentation(proto: &Path) -> Result<[(&'static str, String); 2], Box<dyn Error>> {
    let mut compiler = protox::Compiler::new([proto])?;
    compiler
        .include_source_info(true)
        .open_file("baton.proto")?;
    let api = Api::new(&compiler.descriptor_pool())?;
    Ok([
        ("openapi.json", openapi::document(&api)),
        ("REFERENCE.md", reference::page(&api)),
    ])
}

fn generate(proto: &Path, out: &Path) -> Result<(), Box<dyn Error>> {
    let mut public = protox::Compiler::new([proto])?;
    public.include_imports(true);
    public.open_files(PUBLIC)?;
    fs::write(
        out.join("descriptors.bin"),
        public.encode_file_descriptor_set(),
    )?;

    let mut log = protox::Compiler::new([proto])?;
    log.include_imports(true).open_file("log.proto")?;
    fs::write(out.join("log_descriptors.bin"), log.encode_file_descriptor_set())?;

    let descriptors = protox::compile(PUBLIC.into_iter().chain(["peer.proto"]), [proto])?;
    fs::write(out.join("rpcs.rs"), rpcs(&descriptors))?;
    fs::write(out.join("http.rs"), http(&descriptors)?)?;
    let mut config = tonic_prost_build::Config::new();
    // Keys and values are slices of the received frame, never copies.
    config.bytes(["."]);
    // Ordered, so that encoding the same message twice gives the same bytes.
    config.btree_map(["."]);
    tonic_prost_build::configure()
        .codec_path("crate::codec::Codec")
        .out_dir(out)
        .compile_fds_with_config(descriptors, config)?;
    Ok(())
}

/// The paths of all RPCs that clients may call.
fn rpcs(descriptors: &prost_types::FileDescriptorSet) -> String {
    let mut paths = Vec::new();
    for file in &descriptors.file {
        for service in file
            .service
            .iter()
            .filter(|_| file.package() != "baton.peer.v1")
        {
            let path = |method: &str| format!("/{}.{}/{method}", file.package(), service.name());
            paths.extend(service.method.iter().map(|method| path(method.name())));
        }
    }
    paths.sort();
    format!("&{paths:#?}\n")
}

/// Maps HTTP paths to RPCs. The paths are in comments, such as `POST /v3/kv/range`, because an HTTP option would make every user
/// of these files import Google's annotations.
fn http(descriptors: &prost_types::FileDescriptorSet) -> Result<String, Box<dyn Error>> {
    const SERVICES: i32 = 6;
    const METHODS: i32 = 2;
    let mut paths = BTreeMap::new();
    for file in descriptors
        .file
        .iter()
        .filter(|file| file.package() != "baton.peer.v1")
    {
        for (at, service) in (0..).zip(&file.service) {
            for (method_at, method) in (0..).zip(&service.method) {
                let rpc = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let place = [SERVICES, at, METHODS, method_at];
                let mut locations = file.source_code_info.iter().flat_map(|info| &info.location);
                let comment = locations.find(|location| location.path == place);
                let comment = comment
                    .map(|location| location.leading_comments())
                    .unwrap_or_default();
                let before = paths.len();
                let posts = comment.lines().filter_map(api::http_path);
                paths.extend(posts.map(|path| (path.to_owned(), rpc.clone())));
                if paths.len() == before {
                    return Err(format!(
                        "{rpc} has no line `// POST /...` for its path over plain HTTP"
                    )
                    .into());
                }
            }
        }
    }
    Ok(format!("&{:#?}\n", paths.into_iter().collect::<Vec<_>>()))
}

/// Reads a directory of generated code.
fn code(directory: &Path) -> Result<Files, Box<dyn Error>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        files.insert(format!("{GENERATED}/{name}"), fs::read(&path)?);
    }
    Ok(files)
}
