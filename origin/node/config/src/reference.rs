//! Writes a configuration as an annotated file, from the doc comments of its sections.

use crate::{KeyDoc, Section, Tree};

const INTRODUCTION: &str = "\
# The configuration of Headwater with every key at its default. All keys are optional.
# Environment variables override this file: HEADWATER_HTTP__LISTEN sets http.listen;
# their lists are comma-separated. A secret can be { env = \"NAME\" } or { file = \"PATH\" }.
";

/// The tables named in `first` come first, each followed by those nested in it.
pub fn reference(tree: &Tree, first: &[&str]) -> String {
    let mut sections = tree.sections();
    let names: Vec<_> = sections.iter().map(|section| section.name()).collect();
    sections.sort_by_key(|section| {
        let outermost = section.name().split('.').next();
        let group = first.iter().position(|name| Some(*name) == outermost);
        (group.unwrap_or(first.len()), names.iter().position(|name| *name == section.name()))
    });
    let mut text = String::from(INTRODUCTION);
    for table in sections.chunk_by(|one, next| one.name() == next.name()) {
        text += &heading(table[0]);
        for KeyDoc { name, doc, value } in table.iter().flat_map(|section| section.keys()) {
            text += &format!("{}{name} = {value}\n", comment(doc));
        }
    }
    for list in tree.lists() {
        let example = list.example();
        text += &format!("\n{}# [[{}]]\n", comment(example.doc()), example.name());
        for KeyDoc { name, doc, value } in example.keys() {
            text += &format!("{}# {name} = {value}\n", comment(doc));
        }
    }
    text
}

fn comment(doc: &[&str]) -> String {
    doc.iter().map(|line| format!("#{line}\n")).collect()
}

fn heading(section: &dyn Section) -> String {
    let name = section.name();
    let header = if name.is_empty() { String::new() } else { format!("[{name}]\n") };
    format!("\n{}{header}", comment(section.doc()))
}
