//! Build script: records the profile, the target and the compiler for `--version`.

#![allow(clippy::print_stdout, reason = "cargo reads it")]

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let of_cargo = |name: &str| env::var(name).expect("cargo sets it");
    let rustc = Command::new(of_cargo("RUSTC")).arg("--version").output();
    let rustc = rustc.expect("the compiler runs").stdout;
    // The quickstart profile inherits from release, but is not optimized.
    let profile = match of_cargo("OPT_LEVEL").as_str() {
        "0" => "debug".to_owned(),
        _ => of_cargo("PROFILE"),
    };
    println!(
        "cargo::rustc-env=BATON_BUILD={profile}, {}, {}",
        of_cargo("TARGET"),
        String::from_utf8_lossy(&rustc).trim()
    );
}
