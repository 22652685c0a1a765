//! Draws the demo's match from two cameras. The scene depends on the time alone, so both show the same.

use super::canvas::{Area, BLACK, Canvas, Colour, WHITE};

/// The teams attack in turn, and each attack ends with a goal.
pub(super) const ATTACK_MS: i64 = 16_000;
pub(super) const GOAL_MS: i64 = 11_000;

/// Metres from the centre spot: along the pitch, across it, and up.
type Point = [f64; 3];

const HALF_LENGTH: f64 = 20.0;
const HALF_WIDTH: f64 = 11.0;
/// Where the ball is during the first team's attack.
const PASSES: [(i64, f64, f64); 9] = [
    (0, 0.0, 0.0),
    (2_500, -4.0, 6.0),
    (5_000, 5.0, -7.0),
    (7_500, 14.0, 8.0),
    (10_000, 12.0, -2.0),
    (GOAL_MS, HALF_LENGTH, 1.5),
    (11_300, 21.2, 1.9),
    (13_500, 21.2, 1.9),
    (ATTACK_MS, 0.0, 0.0),
];
const GRASS: [Colour; 2] = [Colour(104, 104, 92), Colour(114, 102, 90)];
const SHADOW: Colour = Colour(70, 112, 104);
const STAND: Colour = Colour(40, 136, 123);
const SKIN: Colour = Colour(180, 108, 150);
const SHIRTS: [Colour; 2] = [Colour(110, 104, 208), Colour(112, 196, 88)];

/// Looks level at the centre, from the side or from behind a goal.
#[derive(Clone, Copy)]
struct Camera {
    is_behind_goal: bool,
    distance: f64,
    height: f64,
    /// The horizon's place and the focal length, in heights of the frame.
    horizon: f64,
    focal: f64,
}

pub(super) fn draw_from_the_side(canvas: &mut Canvas, millis: i64, _frame: u64) {
    Camera { is_behind_goal: false, distance: 42.0, height: 30.0, horizon: -0.38, focal: 1.3 }
        .draw(canvas, millis);
}

pub(super) fn draw_from_the_goal(canvas: &mut Canvas, millis: i64, _frame: u64) {
    Camera { is_behind_goal: true, distance: 36.0, height: 11.0, horizon: 0.06, focal: 1.15 }
        .draw(canvas, millis);
}

fn ball(millis: i64) -> Point {
    let time = millis.rem_euclid(ATTACK_MS);
    let side = if millis.div_euclid(ATTACK_MS) % 2 == 0 { 1.0 } else { -1.0 };
    let pass = PASSES.iter().zip(PASSES.iter().skip(1)).find(|(_, to)| time < to.0);
    pass.map_or([0.0; 3], |(from, to)| {
        let share = (time - from.0) as f64 / (to.0 - from.0) as f64;
        let (x, y) = (to.1 - from.1, to.2 - from.2);
        [
            side * (from.1 + x * share),
            side * (from.2 + y * share),
            0.4 + 0.7 * x.hypot(y) * share * (1.0 - share),
        ]
    })
}

impl Camera {
    fn draw(self, canvas: &mut Canvas, millis: i64) {
        self.ground(canvas);
        self.markings(canvas);
        let mut players = Vec::new();
        for (shirt, side) in SHIRTS.into_iter().zip([1.0, -1.0]) {
            for (_, x, y) in PASSES.into_iter().skip(1).take(4).chain([(0, -18.5, 0.0)]) {
                let sway = (millis as f64 / 900.0 + x + side).sin();
                players.push(([side * x + sway * 0.8, side * y + sway, 0.0], shirt));
            }
        }
        players.sort_by(|a, b| self.depth(b.0).total_cmp(&self.depth(a.0)));
        for ([x, y, _], shirt) in players {
            for (z, radius, colour) in
                [(0.3, 0.36, BLACK), (0.9, 0.48, shirt), (1.3, 0.48, shirt), (2.05, 0.32, SKIN)]
            {
                self.dot(canvas, [x, y, z], radius, colour);
            }
        }
        let [x, y, z] = ball(millis);
        self.dot(canvas, [x, y, 0.0], 0.3, SHADOW);
        self.dot(canvas, [x, y, z], 0.38, WHITE);
        let clock =
            format!("{:02}:{:02}.{}", millis / 60_000 % 60, millis / 1_000 % 60, millis / 100 % 10);
        canvas.text(&clock, canvas.height / 6, canvas.height / 180, WHITE);
    }

    fn depth(self, [x, y, _]: Point) -> f64 {
        self.distance + if self.is_behind_goal { -x } else { y }
    }

    fn dot(self, canvas: &mut Canvas, point @ [x, y, z]: Point, radius: f64, colour: Colour) {
        let (width, height) = (canvas.width as f64, canvas.height as f64);
        let scale = self.focal * height / self.depth(point);
        let across = if self.is_behind_goal { y } else { x };
        let centre =
            (width / 2.0 + across * scale, self.horizon * height + (self.height - z) * scale);
        canvas.disc(centre, (radius * scale).max(1.2), colour);
    }

    fn ground(self, canvas: &mut Canvas) {
        let far = self.depth([-HALF_LENGTH, HALF_WIDTH, 0.0]) + 10.0;
        for top in (0..canvas.height).step_by(2) {
            let depth =
                self.focal * self.height / (top as f64 / canvas.height as f64 - self.horizon);
            let [dark, light] = GRASS;
            let grass = if depth % 8.0 < 4.0 { dark } else { light };
            let colour = if (0.0..far).contains(&depth) { grass } else { STAND };
            canvas.fill(Area { left: 0, top, right: canvas.width, bottom: top + 2 }, colour);
        }
    }

    fn markings(self, canvas: &mut Canvas) {
        let circle: Vec<_> = (0..=32)
            .map(|step| (f64::from(step) * std::f64::consts::TAU / 32.0).sin_cos())
            .map(|(x, y)| [4.0 * x, 4.0 * y, 0.0])
            .collect();
        self.path(canvas, &circle);
        for end in [HALF_LENGTH, -HALF_LENGTH] {
            for (x, y, z) in [(0.0, HALF_WIDTH, 0.0), (end * 0.72, 6.0, 0.0), (end, 3.0, 2.6)] {
                let start = [end, y, 0.0];
                self.path(canvas, &[start, [x, y, z], [x, -y, z], [end, -y, 0.0], start]);
            }
        }
    }

    fn path(self, canvas: &mut Canvas, points: &[Point]) {
        for ([x, y, z], to) in points.iter().zip(points.iter().skip(1)) {
            let (along, across, up) = (to[0] - x, to[1] - y, to[2] - z);
            let steps = (along.hypot(across).hypot(up) * 14.0) as u32;
            for share in (0..steps).map(|step| f64::from(step) / f64::from(steps)) {
                self.dot(
                    canvas,
                    [x + along * share, y + across * share, z + up * share],
                    0.07,
                    WHITE,
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ball_crosses_the_line_when_the_goal_counts() {
        assert!(ball(GOAL_MS - 1)[0] < HALF_LENGTH && ball(GOAL_MS + 1)[0] > HALF_LENGTH);
        assert!(ball(ATTACK_MS + GOAL_MS + 1)[0] < -HALF_LENGTH);
    }
}
