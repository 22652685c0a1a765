//! Liveness and readiness of the node's components, for `/healthz` and `/readyz`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Condition {
    Starting,
    Up,
    Failed(String),
}

#[derive(Default)]
struct State {
    components: BTreeMap<&'static str, Condition>,
    draining: bool,
}

/// The node's health. Clones share state.
#[derive(Clone, Default)]
pub struct Health(Arc<RwLock<State>>);

/// The response of a health route.
#[derive(Serialize, Debug, PartialEq, Eq)]
pub struct Report {
    /// `ok`, `failed`, `not-ready` or `draining`. Players leave a node that is `draining`.
    pub status: &'static str,
    /// Why it is not `ok`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<String>,
}

impl Report {
    /// Adds reasons why the node is not ready.
    #[must_use]
    pub fn and(self, more: Vec<String>) -> Self {
        report("not-ready", self.reasons.into_iter().chain(more).collect())
    }

    /// Whether the status code is 200.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.reasons.is_empty()
    }
}

impl Health {
    /// Registers a component that must be up before the node is ready.
    pub fn expect(&self, component: &'static str) {
        self.0.write().components.insert(component, Condition::Starting);
    }

    /// Marks a component as running.
    pub fn up(&self, component: &'static str) {
        self.0.write().components.insert(component, Condition::Up);
    }

    /// Marks a component as having stopped unexpectedly.
    pub fn failed(&self, component: &'static str, why: impl Into<String>) {
        self.0.write().components.insert(component, Condition::Failed(why.into()));
    }

    /// Marks the node as draining: it accepts no new sessions.
    pub fn draining(&self) {
        self.0.write().draining = true;
    }

    /// Whether [`Self::draining`] was called.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.0.read().draining
    }

    /// Liveness: whether no component has failed.
    #[must_use]
    pub fn alive(&self) -> Report {
        let state = self.0.read();
        let failed = |(component, condition): (&&'static str, &Condition)| match condition {
            Condition::Failed(why) => Some(format!("{component} has failed: {why}")),
            Condition::Starting | Condition::Up => None,
        };
        report("failed", state.components.iter().filter_map(failed).collect())
    }

    /// Readiness: whether the node should receive traffic.
    #[must_use]
    pub fn ready(&self) -> Report {
        let state = self.0.read();
        let mut reasons = Vec::new();
        if state.draining {
            reasons.push("the node is draining".to_owned());
        }
        for (component, condition) in &state.components {
            match condition {
                Condition::Up => {}
                Condition::Starting => reasons.push(format!("{component} has not started yet")),
                Condition::Failed(why) => reasons.push(format!("{component} has failed: {why}")),
            }
        }
        report("not-ready", reasons)
    }
}

fn report(otherwise: &'static str, reasons: Vec<String>) -> Report {
    Report { status: if reasons.is_empty() { "ok" } else { otherwise }, reasons }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_needs_every_component_and_ends_with_drain_or_failure() {
        let health = Health::default();
        health.expect("http");
        health.expect("srt");
        assert_eq!(health.ready().reasons.len(), 2);
        health.up("http");
        health.up("srt");
        assert!(health.ready().is_ok());
        health.failed("srt", "socket closed");
        assert_eq!(health.alive().reasons, ["srt has failed: socket closed"]);
        health.up("srt");
        health.draining();
        assert!(health.alive().is_ok());
        assert_eq!(health.ready().reasons, ["the node is draining"]);
        let more = health.ready().and(vec!["cluster: removed".into()]);
        assert_eq!((more.status, more.reasons.len()), ("not-ready", 2));
        assert!(Health::default().ready().and(Vec::new()).is_ok());
    }
}
