//! Draws the test pattern: colour bars, a moving ball, a clock and its bar code.

use super::canvas::{Area, Canvas, Colour, WHITE};

const NIGHT: Colour = Colour(33, 133, 125);
const AMBER: Colour = Colour(178, 34, 166);
const TEAL: Colour = Colour(154, 151, 72);
const GREY: Colour = Colour(161, 132, 122);
/// Grey, yellow, cyan, green, magenta, red, blue at 75 %.
const BARS: [Colour; 7] = [
    Colour(180, 128, 128),
    Colour(162, 44, 142),
    Colour(131, 156, 44),
    Colour(112, 72, 58),
    Colour(84, 184, 198),
    Colour(65, 100, 212),
    Colour(35, 212, 114),
];

/// Draws the frame for `millis` since the Unix epoch.
pub(super) fn draw(canvas: &mut Canvas, millis: i64, frame: u64) {
    let (w, h) = (canvas.width, canvas.height);
    canvas.fill(Area { left: 0, top: 0, right: w, bottom: h }, NIGHT);
    for (n, bar) in BARS.into_iter().enumerate() {
        let (left, right) = (n * w / BARS.len(), (n + 1) * w / BARS.len());
        canvas.fill(Area { left, top: 0, right, bottom: h * 6 / 10 }, bar);
    }
    ball(canvas, millis);
    let second = usize::try_from(millis.rem_euclid(1_000)).unwrap_or(0);
    let hand = Area { left: 0, top: h * 94 / 100, right: w * second / 1_000, bottom: h };
    canvas.fill(hand, TEAL);
    let of_day = millis.rem_euclid(86_400_000);
    let clock = format!(
        "{:02}:{:02}:{:02}.{:03}",
        of_day / 3_600_000,
        of_day / 60_000 % 60,
        of_day / 1_000 % 60,
        of_day % 1_000
    );
    canvas.text(&clock, h * 66 / 100, h / 60, WHITE);
    canvas.text(&format!("HEADWATER DEMO  UTC  FRAME {frame}"), h * 85 / 100, h / 160, GREY);
    canvas.code(millis);
}

fn ball(canvas: &mut Canvas, millis: i64) {
    let (w, h) = (canvas.width as f64, canvas.height as f64);
    let phase = millis.rem_euclid(4_000) as f64 / 4_000.0;
    let radius = h / 14.0;
    let there = if phase < 0.5 { phase * 2.0 } else { 2.0 - phase * 2.0 };
    let x = radius + (w - 2.0 * radius) * there;
    let bounce = (millis.rem_euclid(2_639) as f64 / 420.0).sin().abs();
    let y = h * (0.52 - 0.2 * bounce);
    canvas.disc((x, y), radius, AMBER);
}
