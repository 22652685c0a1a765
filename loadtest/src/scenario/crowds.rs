//! Creates the viewers of a run: what they view, how they behave, and when they join.

use std::sync::Arc;
use std::time::Duration;

use super::Options;
use super::population::Population;
use crate::counters::Counters;
use crate::view::Crowd;
use crate::view::hls::crowd::{HlsCrowd, check_tls};
use crate::view::hls::poller_thread;
use crate::view::whep::{Behaviour, WhepCrowd};

/// Share of packets that a lossy viewer drops.
const LOSSY: f64 = 0.2;
/// Time within which the flash crowd joins.
const FLASH: Duration = Duration::from_secs(1);

/// Viewers of one kind, and their number over time.
pub(super) struct ScheduledCrowd {
    pub(super) crowd: Box<dyn Crowd>,
    population: Population,
    joined: usize,
    replaced: usize,
}

impl ScheduledCrowd {
    fn new(crowd: impl Crowd + 'static, population: Population) -> Self {
        Self { crowd: Box::new(crowd), population, joined: 0, replaced: 0 }
    }

    /// Lets viewers join and leave as planned for time `now`.
    pub(super) fn update(&mut self, now: Duration) {
        let wanted = self.population.at(now);
        if let Some(more) = wanted.checked_sub(self.joined).filter(|more| *more > 0) {
            self.crowd.join(more);
            self.joined = wanted;
        }
        let wanted = self.population.replaced(now);
        if let Some(more) = wanted.checked_sub(self.replaced).filter(|more| *more > 0) {
            self.crowd.leave(more);
            self.crowd.join(more);
            self.replaced = wanted;
        }
    }
}

/// Creates all crowds, still empty.
///
/// # Errors
/// The server has no address, or cannot start a thread.
pub(super) async fn create(options: &Options) -> anyhow::Result<Vec<ScheduledCrowd>> {
    let mut crowds = Vec::new();
    let share = |share: f64| (options.whep as f64 * share).round() as usize;
    let (dead, lossy) = (share(options.dead_percent), share(options.lossy_percent));
    let good = options.whep.saturating_sub(dead + lossy);
    let usual = Behaviour { drop: options.drop_percent, dead: false };
    let ramp =
        Population { count: 0, from: Duration::ZERO, ramp: options.ramp, churn: options.churn };
    let flash = Population {
        count: options.flash,
        from: options.ramp + options.hold / 3,
        ramp: FLASH,
        churn: 0.0,
    };
    for (kind, behaviour, population) in [
        ("whep", usual, Population { count: good, ..ramp }),
        (
            "whep-lossy-bad",
            Behaviour { drop: LOSSY, dead: false },
            Population { count: lossy, churn: 0.0, ..ramp },
        ),
        (
            "whep-dead-bad",
            Behaviour { drop: 0.0, dead: true },
            Population { count: dead, churn: 0.0, ..ramp },
        ),
        ("whep-flash", usual, flash),
    ] {
        if population.count > 0 {
            let target = options.target(&options.whep_path);
            let counters = Arc::new(Counters::new(kind));
            let crowd = WhepCrowd::start(&target, behaviour, options.threads, counters).await?;
            crowds.push(ScheduledCrowd::new(crowd, population));
        }
    }
    if options.hls > 0 {
        let target = options.target(&options.hls_path);
        check_tls(&target).await?;
        let crowd = HlsCrowd::start(&target, &options.hls_options, options.threads)?;
        crowds.push(ScheduledCrowd::new(crowd, Population { count: options.hls, ..ramp }));
    }
    if options.waiting > 0 {
        let target = options.target(&options.hls_path);
        let poller_thread =
            tokio::task::spawn_blocking(move || poller_thread::waiting(&target)).await??;
        let population = Population { count: options.waiting, churn: 0.0, ..ramp };
        crowds.push(ScheduledCrowd::new(poller_thread, population));
    }
    Ok(crowds)
}
