//! Source checks that no lint covers: module headers, links in the docs, machine-specific paths,
//! metric help texts.

use std::fs;
use std::path::{Path, PathBuf};

/// Shorter files need no header.
const HEADER_WANTED_FROM_LINES: usize = 5;

use crate::root;

/// All files in the work tree with one of these suffixes, except build output and downloads.
fn files(endings: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root().to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a readable folder") {
            let path = entry.expect("a readable entry").path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if path.is_dir() {
                let skipped = ["target", "node_modules", "out", ".git", "headwater-data", "corpus"];
                if !skipped.contains(&name) {
                    folders.push(path);
                }
            } else if endings.iter().any(|ending| name.ends_with(ending)) {
                found.push(path);
            }
        }
    }
    found.sort();
    assert!(!found.is_empty(), "no file ends with any of {endings:?}");
    found
}

fn relative(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}

fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

#[test]
fn every_module_has_a_header() {
    let mut problems = Vec::new();
    for path in files(&[".rs"]) {
        let text = fs::read_to_string(&path).expect("UTF-8 source");
        // Unit tests are covered by their parent module's header.
        let of_tests = path.file_name().is_some_and(|name| name == "tests.rs");
        if of_tests || text.lines().count() < HEADER_WANTED_FROM_LINES {
            continue;
        }
        if !text.starts_with("//!") {
            problems.push(format!("{}: no `//!` header on its first line", relative(&path)));
        }
    }
    assert_none(&problems);
}

/// The targets of a Markdown text's inline links, outside code blocks.
fn links(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut in_code = false;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        }
        if in_code {
            continue;
        }
        let mut rest = line;
        while let Some((_, after)) = rest.split_once("](") {
            let Some((target, tail)) = after.split_once(')') else { break };
            found.push(target);
            rest = tail;
        }
    }
    found
}

#[test]
fn links_are_found_in_markdown() {
    let text = "see [a](one.md#x), [b](two.md)\n```\n[c](three.md)\n```\n![d](four.svg)";
    assert_eq!(links(text), ["one.md#x", "two.md", "four.svg"]);
}

#[test]
fn relative_links_in_the_docs_resolve() {
    let mut problems = Vec::new();
    for path in files(&[".md", ".rs"]).iter().filter(|path| relative(path).ends_with(".md")) {
        let text = fs::read_to_string(path).expect("UTF-8 text");
        for link in links(&text) {
            let target = link.split(['#', ' ']).next().unwrap_or_default();
            if target.is_empty() || target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let folder = path.parent().expect("a file has a parent");
            if !folder.join(target).exists() {
                problems.push(format!("{}: broken link {link}", relative(path)));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn no_file_contains_a_machine_specific_path() {
    // Assembled at run time, so that this file passes its own check.
    let forbidden = ["/wor", "/hom", "/Use"].map(|start| match start {
        "/wor" => format!("{start}k/"),
        "/hom" => format!("{start}e/"),
        _ => format!("{start}rs/"),
    });
    let mut problems = Vec::new();
    for path in files(&[
        ".rs", ".toml", ".md", ".js", ".mjs", ".json", ".css", ".html", ".lock", ".sh", "run",
    ]) {
        let text = fs::read_to_string(&path).expect("UTF-8 text");
        for (number, line) in text.lines().enumerate() {
            // Ignore matches inside a URL, route or pattern.
            let named = forbidden.iter().any(|folder| {
                line.match_indices(folder.as_str()).any(|(at, _)| {
                    line[..at].chars().next_back().is_none_or(|c| " \"'`=:(".contains(c))
                })
            });
            if named {
                problems.push(format!("{}:{}: {}", relative(&path), number + 1, line.trim()));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn every_metric_has_a_help_text() {
    let tables =
        files(&["metric_help.rs"]).into_iter().chain([root().join("origin/src/metrics.rs")]);
    let help: String = tables.map(|path| fs::read_to_string(path).expect("a table")).collect();
    let mut seen = 0;
    let mut problems = Vec::new();
    for path in files(&[".rs"]) {
        let text = fs::read_to_string(&path).expect("UTF-8 source");
        for call in ["counter!(", "gauge!(", "histogram!("] {
            for (_, after) in text.match_indices(call).map(|(at, _)| text.split_at(at + call.len()))
            {
                let Some(name) = after.trim_start().strip_prefix('"') else { continue };
                let name = name.split('"').next().unwrap_or_default();
                if !name.starts_with("headwater_") || name.starts_with("headwater_test_") {
                    continue;
                }
                seen += 1;
                if !help.contains(&format!("\"{name}\",")) {
                    problems.push(format!("{}: {name} is not in metric_help.rs", relative(&path)));
                }
            }
        }
    }
    assert!(seen > 50, "only {seen} metrics were found");
    assert_none(&problems);
}
