//! The demo's catalogue.

use headwater_sale::catalogue::Listing;

/// Title, description, image, and the low estimate in euros.
const LOTS: [(&str, &str, &str, u64); 6] = [
    (
        "Mahogany mantel clock, about 1840",
        "Eight-day movement that strikes the hours. With its key.",
        "clock",
        200,
    ),
    ("Walnut writing desk", "Three drawers with brass handles. Some wear to the top.", "desk", 500),
    (
        "Rangefinder camera with a 50 mm lens",
        "The shutter runs at all speeds, and the glass is clear.",
        "camera",
        300,
    ),
    ("Hand-coloured sea chart", "Copper engraving, 38 by 50 cm, with a centre fold.", "map", 120),
    ("Blue and white porcelain vase", "32 cm high. A short hairline at the rim.", "vase", 400),
    ("Violin with a two-piece back", "Full size, with a bow and a fitted case.", "violin", 800),
];

/// The lots, numbered from `first`.
pub(super) fn catalogue(first: u64) -> Vec<Listing> {
    let listing = |(number, (title, description, image, euros)): (u64, (&str, &str, &str, u64))| {
        let low = euros * 100;
        Listing {
            lot: number.to_string(),
            title: title.to_owned(),
            description: Some(description.to_owned()),
            image: Some(format!("/assets/img/lot-{image}.svg")),
            estimate_low: Some(low),
            estimate_high: Some(low * 3 / 2),
            start: Some(low / 2),
            reserve: (number % 2 == 0).then_some(low * 3 / 4),
            ..Listing::default()
        }
    };
    (first..).zip(LOTS).map(listing).collect()
}
