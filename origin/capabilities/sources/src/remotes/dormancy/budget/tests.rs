use super::*;

const MIB: u64 = 1 << 20;

/// A node's unused sources, in virtual time.
struct Node {
    budget: Budget,
    limit: u64,
    sources: BTreeMap<String, Demand>,
    now: Instant,
}

impl Node {
    /// Sizes are in MiB.
    fn new(limit: u64, sources: &[(&str, u64)]) -> Self {
        let mut node = Self {
            budget: Budget::default(),
            limit: limit * MIB,
            sources: BTreeMap::new(),
            now: Instant::now(),
        };
        for (name, size) in sources {
            node.set(name, *size);
        }
        node
    }

    /// Adds a source that was never used, or changes its size.
    fn set(&mut self, name: &str, size: u64) -> &mut Demand {
        let footprint = Footprint { bytes: size * MIB, is_measured: true };
        self.sources.insert(name.into(), Demand { footprint, last_use: None });
        self.sources.get_mut(name).unwrap()
    }

    fn remove(&mut self, name: &str) {
        self.sources.remove(name);
        assert!(self.budget.release(&name.parse().unwrap()));
    }

    fn request(&mut self, name: &str) -> Result<(), Shortage> {
        self.budget.request(&name.parse().unwrap(), self.sources[name], self.limit, self.now)
    }

    /// Lets all ask once, and returns those that are refused.
    fn asleep(&mut self) -> Vec<String> {
        let names: Vec<_> = self.sources.keys().cloned().collect();
        names.into_iter().filter(|name| self.request(name).is_err()).collect()
    }

    /// Lets all ask each second, and returns those that sleep in the end.
    fn asleep_after(&mut self, seconds: u64) -> Vec<String> {
        for _ in 0..seconds {
            self.asleep();
            self.now += Duration::from_secs(1);
        }
        self.asleep()
    }
}

const NONE: [&str; 0] = [];

#[test]
fn any_number_of_sources_is_dormant_within_the_limit() {
    let mut node = Node::new(1_000, &[]);
    for number in 0..1_000 {
        node.set(&format!("cam-{number}"), 1);
    }
    assert_eq!(node.asleep(), NONE);
    assert_eq!(node.asleep_after(3), NONE);
    node.set("one-more", 1);
    assert_eq!(node.asleep_after(3), ["one-more"]);
    assert_eq!(node.budget.held(), 1_000 * MIB);
}

#[test]
fn one_large_source_sleeps_rather_than_several_small_ones() {
    let mut node = Node::new(20, &[("a-4k", 10), ("b", 2), ("c", 2), ("d", 2)]);
    assert_eq!(node.asleep_after(2), NONE);
    node.set("a-4k", 19);
    assert_eq!(node.asleep_after(2), ["a-4k"]);
    assert_eq!(
        node.request("a-4k").unwrap_err().to_string(),
        "it needs 19.0 MiB to be dormant, and other sources hold 6.0 of the 20.0 MiB that \
         [limits] dormant_memory_share allows: raise that"
    );
}

#[test]
fn a_source_that_was_just_used_takes_the_place_of_the_longest_unused() {
    let mut node = Node::new(10, &[("never", 5)]);
    node.set("earlier", 5).last_use = Some(node.now);
    assert_eq!(node.asleep_after(2), NONE);
    node.set("later", 5).last_use = Some(node.now);
    assert_eq!(node.asleep_after(2), ["never"]);
    node.set("latest", 5).last_use = Some(node.now);
    assert_eq!(node.asleep_after(2), ["earlier", "never"]);
}

#[test]
fn a_source_beyond_the_whole_limit_evicts_no_other() {
    let mut node = Node::new(10, &[("a", 5), ("b", 5)]);
    node.asleep();
    node.set("giant", 11).last_use = Some(node.now);
    assert_eq!(node.asleep_after(2), ["giant"]);
}

#[test]
fn sources_that_start_together_stay_within_the_limit_and_are_dormant_once_measured() {
    let mut node = Node::new(40, &[]);
    let names = ["a", "b", "c", "d"];
    for name in names {
        node.set(name, 16).footprint.is_measured = false;
    }
    assert_eq!(node.asleep(), ["c", "d"]);
    assert!(node.request("c").unwrap_err().to_string().starts_with("its size is not known"));
    for name in names {
        node.set(name, 10);
    }
    assert_eq!(node.asleep_after(2), NONE);
}

#[test]
fn a_source_that_reconnects_evicts_nobody_by_its_guessed_size() {
    let mut node = Node::new(20, &[("a", 10)]);
    node.asleep();
    let footprint = Footprint { bytes: 16 * MIB, is_measured: false };
    node.sources.insert("back".into(), Demand { footprint, last_use: Some(node.now) });
    assert_eq!(node.asleep_after(2), ["back"]);
}

#[test]
fn a_varying_size_does_not_make_a_source_alternate() {
    // Around the limit for long, and far below it for short.
    for (small, seconds) in [(45, 400), (10, 200)] {
        let mut node = Node::new(100, &[("steady", 50), ("varying", 50)]);
        assert_eq!(node.asleep_after(2), NONE);
        for _ in 0..5 {
            node.set("varying", 55);
            assert_eq!(node.asleep_after(2), ["varying"]);
            node.set("varying", small);
            assert_eq!(node.asleep_after(seconds), ["varying"]);
        }
    }
}

#[test]
fn evicted_sources_return_as_far_as_room_has_lasted() {
    let mut node = Node::new(100, &[("a", 10), ("b", 10), ("c", 10)]);
    node.asleep();
    for (name, size) in [("a", 55), ("b", 60), ("c", 65)] {
        node.set(name, size);
    }
    assert_eq!(node.asleep_after(2), ["b", "c"]);
    node.remove("a");
    assert_eq!(node.asleep_after(RETURN_AFTER.as_secs() - 1), ["b", "c"]);
    assert!(node.request("b").unwrap_err().to_string().ends_with("90 % for 5 minutes"));
    assert_eq!(node.asleep_after(3), ["c"]);
    assert_eq!((node.budget.held(), node.budget.wanted()), (60 * MIB, 125 * MIB));
}

#[test]
fn a_changed_limit_applies_at_once() {
    let mut node = Node::new(10, &[("a", 4), ("b", 6)]);
    assert_eq!(node.asleep_after(2), NONE);
    node.limit = 0;
    assert_eq!(node.asleep_after(2), ["a", "b"]);
    node.limit = 10 * MIB;
    assert_eq!(node.asleep_after(2), NONE);
}
