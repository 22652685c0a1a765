//! `cargo install` and programs that embed the node choose versions without our lock file.

use crate::read_toml;

fn text<'a>(package: &'a toml::Value, key: &str) -> &'a str {
    package[key].as_str().expect("a string")
}

/// A dash after the `+` belongs to the build's label, as in `1.2.1+spec-1.1.0`.
fn is_pre_release(version: &str) -> bool {
    version.chars().take_while(|&c| c != '+').any(|c| c == '-')
}

/// Cargo takes every later pre-release for compatible, though none promises that.
#[test]
fn every_pre_release_in_the_lock_file_is_pinned() {
    let (lock, manifest) = (read_toml("Cargo.lock"), read_toml("Cargo.toml"));
    let requirement = |name: &str| {
        let dependency = manifest["workspace"]["dependencies"].get(name)?;
        dependency.get("version").unwrap_or(dependency).as_str()
    };
    let packages = lock["package"].as_array().expect("a list");
    let (ours, others): (Vec<_>, Vec<_>) =
        packages.iter().partition(|package| package.get("source").is_none());
    let used_directly: Vec<_> = ours
        .iter()
        .filter_map(|package| package.get("dependencies")?.as_array())
        .flatten()
        .filter_map(|dependency| dependency.as_str()?.split(' ').next())
        .collect();

    for package in others {
        let (name, version) = (text(package, "name"), text(package, "version"));
        if is_pre_release(version) {
            assert_eq!(requirement(name), Some(format!("={version}").as_str()), "{name}");
            assert!(used_directly.contains(&name), "no crate of ours holds the version of {name}");
        }
    }
}
