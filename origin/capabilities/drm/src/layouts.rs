//! Which bytes of a slice a broadcast leaves clear. Each node encrypts its own parts, so all must agree.
//!
//! The leader notes when the last node of an older release has gone, or one has come. A broadcast has the
//! layout of the time at which it began, which every node reads from its groups.

use std::time::Duration;

use bytes::Bytes;
use headwater_cluster::cluster::Cluster;
use headwater_context::Context;
use headwater_context::shared_map::Unreadable;
use headwater_context::versions::Releases;
use headwater_media::WallTime;
use headwater_media::fmp4::subsamples::Layout;
use tokio::sync::watch;

/// The shared value with the [`Changes`].
pub(crate) const LAYOUTS: &str = "drm/layouts";
const CHANGES_MAX: usize = 256;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Each layout with its start in microseconds since 1970, oldest first.
type Changes = Vec<(i64, Layout)>;

fn read(stored: Option<&Bytes>) -> Result<Changes, Unreadable> {
    let changes = stored.map_or(Ok(Vec::new()), |json| serde_json::from_slice(json));
    changes.map_err(|error| Unreadable::logged(LAYOUTS.to_owned(), error))
}

fn at(changes: &Changes, time: i64) -> Layout {
    changes.iter().rfind(|(start, _)| *start <= time).map_or(Layout::Fixed, |(_, layout)| *layout)
}

/// No broadcast outlasts the upgrade of a node that is alone.
fn is_alone(cluster: &Cluster) -> bool {
    cluster.view().borrow().nodes().all(|node| node.info.id == cluster.node())
}

/// The layout of a broadcast that `began` then.
pub(crate) fn of(cluster: &Cluster, began: WallTime) -> Layout {
    let stored = cluster.view().borrow().shared(LAYOUTS).cloned();
    match read(stored.as_ref()) {
        Ok(changes) if stored.is_some() || !is_alone(cluster) => at(&changes, began.0),
        // What is unreadable is from a later release.
        _ => Layout::AfterHeader,
    }
}

/// The value with a change to `layout`; `None` if it needs none, or is unreadable.
fn changed(stored: Option<&Bytes>, start: i64, layout: Layout) -> Option<Bytes> {
    let mut changes = read(stored).ok().filter(|changes| at(changes, i64::MAX) != layout)?;
    changes.push((start, layout));
    serde_json::to_vec(&changes[changes.len().saturating_sub(CHANGES_MAX)..]).ok().map(Bytes::from)
}

pub(crate) async fn follow(context: &Context, mut releases: watch::Receiver<Releases>) {
    let (cluster, mut views) = (&context.cluster, context.cluster.changes());
    loop {
        let wanted = match *releases.borrow_and_update() {
            Releases::Unknown => None,
            Releases::Mixed(_) => Some(Layout::Fixed),
            Releases::Current => Some(Layout::AfterHeader),
        };
        let was_alone = is_alone(cluster);
        let change = |stored: Option<&Bytes>| {
            let start = if stored.is_none() && was_alone { 0 } else { context.clock.now().0 };
            changed(stored, start, wanted?)
        };
        let stored = views.borrow_and_update().shared(LAYOUTS).cloned();
        if change(stored.as_ref()).is_none() {
            let is_overruled = async {
                views.wait_for(|view| view.shared(LAYOUTS) != stored.as_ref()).await.is_ok()
            };
            tokio::select! {
                Ok(()) = releases.changed() => continue,
                true = is_overruled => continue,
                else => return,
            }
        }
        let rewrite = |stored: Option<&Bytes>| change(stored).or_else(|| stored.cloned());
        if (cluster.is_leader() || was_alone)
            && let Err(error) = cluster.change_shared(LAYOUTS, rewrite).await
        {
            tracing::debug!(%error, "cannot note the layout of encrypted video yet");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::state::POLICIES_MAX;
    use headwater_context::testing::TestNode;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_change_that_the_cluster_refuses_is_noted_once_it_has_room() {
        let node = TestNode::start(&[], "").await;
        let (cluster, mut views) = (&node.context.cluster, node.context.cluster.view());
        node.fill_shared("other/", POLICIES_MAX as usize).await;
        let releases = watch::Sender::new(Releases::Current);
        let mut following = Box::pin(follow(&node.context, releases.subscribe()));
        assert!(timeout(RETRY_INTERVAL / 2, &mut following).await.is_err());
        assert_eq!(views.borrow().shared(LAYOUTS), None);

        let is_noted = async {
            cluster.change_shared("other/0", |_| None).await.unwrap();
            views.wait_for(|view| view.shared(LAYOUTS).is_some()).await.is_ok()
        };
        tokio::select! {
            () = following => panic!("it has given up"),
            is_noted = is_noted => assert!(is_noted),
        }
    }

    #[test]
    fn only_a_change_is_noted_and_never_over_what_is_unreadable() {
        assert_eq!(changed(None, 5, Layout::Fixed), None);
        let upgraded = changed(None, 5, Layout::AfterHeader);
        assert_eq!(upgraded.as_deref(), Some(&br#"[[5,"after-header"]]"#[..]));
        assert_eq!(changed(upgraded.as_ref(), 7, Layout::AfterHeader), None);
        assert_eq!(changed(Some(&r#"[[5,"newer"]]"#.into()), 7, Layout::AfterHeader), None);
    }
}
