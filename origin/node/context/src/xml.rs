//! Reads the XML of outside services, whatever their encodings and namespace prefixes.

use roxmltree::Node;

/// UTF-8, or UTF-16 with its byte order mark, without what precedes the first tag by mistake.
pub fn decode(bytes: &[u8]) -> String {
    let wide = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<_> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => wide(u16::from_le_bytes),
        [0xfe, 0xff, ..] => wide(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.trim_start_matches('\u{feff}').trim_start().to_owned()
}

/// The elements of this name within `node`, at any depth.
pub fn named<'a, 'b>(
    node: Node<'a, 'b>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'b>> + Clone {
    node.descendants().filter(move |element| element.tag_name().name() == name)
}

/// An element's own text, without comments and the space around it.
pub fn text(element: Node<'_, '_>) -> String {
    let pieces = element.children().filter(Node::is_text).filter_map(|piece| piece.text());
    pieces.collect::<String>().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_in_any_encoding_and_behind_a_comment() {
        let source = "\u{feff}\n<?xml version='1.0'?><p:a xmlns:p='urn:p'> <!-- x --> <![CDATA[ä&b]]> </p:a>";
        let wide = |bytes: fn(u16) -> [u8; 2]| source.encode_utf16().flat_map(bytes).collect();
        for bytes in [Vec::from(source), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            let decoded = decode(&bytes);
            let document = roxmltree::Document::parse(&decoded).unwrap();
            assert_eq!(named(document.root(), "a").map(text).collect::<Vec<_>>(), ["ä&b"]);
        }
    }
}
