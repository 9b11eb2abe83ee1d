//! Generates the proto3 JSON mapping of the `json` feature from the committed descriptors.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    #[cfg(feature = "json")]
    pbjson_build::Builder::new()
        .register_descriptors(include_bytes!("src/generated/descriptors.bin"))
        .and_then(|builder| builder.btree_map(["."]).build(&["."]))
        .expect("the committed descriptors are valid, and OUT_DIR is writable");
}
