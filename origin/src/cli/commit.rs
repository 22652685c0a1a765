//! Finds the commit that a package is built from. `build.rs` includes this module.

use std::path::{Path, PathBuf};
use std::process::Command;

const DIGITS: usize = 8;

/// What a search has found.
#[derive(Default, PartialEq, Eq, Debug)]
pub(crate) struct Commit {
    /// The first digits of its id.
    pub(crate) id: Option<String>,
    /// Files of which one changes with the commit.
    pub(crate) depends_on: Vec<PathBuf>,
}

/// Takes the id that the builder has `given`, or the one that `cargo package` has noted, or asks git.
pub(crate) fn find(package: &Path, given: Option<String>) -> Commit {
    let stated = given.filter(|id| !id.is_empty()).or_else(|| noted_by_cargo(package));
    let found = match stated {
        Some(id) => Commit { id: Some(id), depends_on: Vec::new() },
        None => checked_out(package).unwrap_or_default(),
    };
    Commit { id: found.id.map(|id| id.chars().take(DIGITS).collect()), ..found }
}

fn noted_by_cargo(package: &Path) -> Option<String> {
    let note = std::fs::read_to_string(package.join(".cargo_vcs_info.json")).ok()?;
    let (_, after_key) = note.split_once("\"sha1\"")?;
    after_key.split('"').nth(1).map(str::to_owned)
}

fn checked_out(package: &Path) -> Option<Commit> {
    // Unpacked sources may lie inside another project's repository.
    git(package, &["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let id = git(package, &["rev-parse", "HEAD"])?;
    // A checkout changes the first file, and a commit adds to the second.
    let paths = ["rev-parse", "--git-path", "HEAD", "--git-path", "logs/HEAD"];
    let files = git(package, &paths)?;
    let depends_on = files.lines().map(|file| package.join(file)).filter(|file| file.exists());
    Some(Commit { id: Some(id), depends_on: depends_on.collect() })
}

fn git(folder: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(folder).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A package in a new repository. Its manifest is not committed yet.
    fn package(name: &str) -> PathBuf {
        let root = std::env::temp_dir().join(format!("headwater-{name}-{}", std::process::id()));
        let package = root.join("origin");
        fs::create_dir_all(&package).unwrap();
        fs::write(package.join("Cargo.toml"), "").unwrap();
        git(&root, &["init"]).unwrap();
        package
    }

    fn commit(package: &Path) -> String {
        let author = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
        let command = ["commit", "--allow-empty", "--no-gpg-sign", "--message=a change"];
        git(package, &[author, command].concat()).unwrap();
        git(package, &["rev-parse", "--short=8", "HEAD"]).unwrap()
    }

    fn remove(package: &Path) {
        fs::remove_dir_all(package.parent().unwrap()).unwrap();
    }

    #[test]
    fn a_checkout_names_its_commit_and_a_file_that_the_next_one_changes() {
        let package = package("checkout");
        git(&package, &["add", "Cargo.toml"]).unwrap();
        let first = commit(&package);
        let found = find(&package, Some(String::new()));
        assert_eq!(found.id, Some(first));

        let contents =
            || Vec::from_iter(found.depends_on.iter().map(|file| fs::read(file).unwrap()));
        let before = contents();
        let second = commit(&package);
        assert_ne!(contents(), before);
        assert_eq!(find(&package, None).id, Some(second));
        remove(&package);
    }

    #[test]
    fn sources_inside_another_repository_name_only_a_commit_that_is_stated() {
        let package = package("unpacked");
        commit(&package);
        assert_eq!(find(&package, None), Commit::default());

        let note = "{\n  \"git\": {\n    \"sha1\": \"0123456789abcdef\"\n  }\n}";
        fs::write(package.join(".cargo_vcs_info.json"), note).unwrap();
        assert_eq!(find(&package, None).id.as_deref(), Some("01234567"));
        assert_eq!(find(&package, Some("fedcba9876".into())).id.as_deref(), Some("fedcba98"));
        remove(&package);
    }
}
