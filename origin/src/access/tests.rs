use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use headwater_access::{
    Access, AccessRequest, Action, Credentials, Key, Protocol, Reason, Secret, Settings, TokenId,
    signing,
};
use headwater_cluster::cluster::{Cluster, ClusterOptions};
use headwater_cluster::id::{NodeName, Region};
use headwater_media::StreamName;
use serde_json::json;

use super::SharedAccess;
use super::revocations::{RevokeError, revoke};

const SECRET: &str = "a secret of more than thirty-two bytes";

/// An origin that is a cluster by itself.
struct Origin {
    cluster: Cluster,
    folder: PathBuf,
}

impl Origin {
    async fn start(test: &str) -> Self {
        let folder = std::env::temp_dir().join(format!("headwater-{test}-{}", std::process::id()));
        let (name, region) = (NodeName::parse("node").unwrap(), Region::parse("here").unwrap());
        let mut options = ClusterOptions::alone(&folder, name, region);
        options.timings.propose_within = Duration::from_secs(30);
        Self { cluster: Box::pin(Cluster::open(options)).await.unwrap(), folder }
    }

    async fn put(&self, name: &str, value: Bytes) {
        self.cluster.change_shared(name, |_| Some(value.clone())).await.unwrap();
    }

    fn get(&self, name: &str) -> Option<Bytes> {
        self.cluster.view().borrow().shared(name).cloned()
    }

    /// Why a remote viewer is refused by a node with these settings of its own.
    async fn refusal(&self, own: Settings, query: &str) -> Option<Reason> {
        let access = Access::new(false);
        SharedAccess::new(access.clone(), self.cluster.clone(), own, Default::default());
        let stream = StreamName::parse("cam").unwrap();
        let request =
            AccessRequest::new(Action::Play, Some(&stream), Protocol::Hls, [192, 0, 2, 1].into());
        let verdict = access.authorize(&request.with(Credentials::from_query(query))).await;
        verdict.err().map(|refusal| refusal.reason())
    }

    async fn stop(self) {
        self.cluster.shutdown().await;
        std::fs::remove_dir_all(&self.folder).unwrap();
    }
}

fn open() -> Settings {
    let mut settings = Settings::default();
    settings.open = true;
    settings
}

fn protected() -> Settings {
    let mut settings = Settings::default();
    settings.keys = vec![Key::Secret(Secret(SECRET.into()))];
    settings
}

fn token(jti: &str) -> String {
    let claims = json!({ "play": "cam", "jti": jti, "exp": u32::MAX });
    format!("token={}", signing::sign(SECRET, &claims).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_origins_unreadable_settings_close_an_open_node_until_they_are_stored_again() {
    let origin = Origin::start("unreadable-settings").await;
    assert_eq!(origin.refusal(open(), "").await, None);
    let sealed = |plain: &[u8]| origin.cluster.seal(plain).unwrap();
    let whole = serde_json::to_vec(&protected()).unwrap();
    for entry in [sealed(&whole).slice(1..), sealed(&whole[1..]), sealed(b"{\"open\":true}")] {
        origin.put("access/origins/7", entry).await;
        assert_eq!(origin.refusal(open(), "").await, Some(Reason::Unavailable));
        assert_eq!(origin.refusal(protected(), &token("a")).await, Some(Reason::Unavailable));
    }
    origin.put("access/origins/7", sealed(&whole)).await;
    assert_eq!(origin.refusal(open(), &token("a")).await, None);
    origin.put("access/origins/new", Bytes::from("?")).await;
    assert_eq!(origin.refusal(open(), &token("a")).await, Some(Reason::Unavailable));
    origin.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_origin_stores_its_own_settings_again_or_removes_them() {
    let origin = Origin::start("own-settings").await;
    let name = format!("access/origins/{}", origin.cluster.node().0);
    for own in [protected(), open()] {
        origin.put(&name, Bytes::from("damaged")).await;
        let expected = own.is_protected().then(|| serde_json::to_vec(&own));
        let expected = expected.transpose().unwrap();
        let shared =
            SharedAccess::new(Access::new(false), origin.cluster.clone(), own, Default::default());
        let mut views = origin.cluster.view();
        let stored =
            views.wait_for(|view| view.shared(&name).is_none_or(|entry| entry != "damaged"));
        tokio::select! {
            () = shared.run() => panic!("the cluster has ended"),
            is_stored = async { stored.await.is_ok() } => assert!(is_stored),
        }
        let plain = origin.get(&name).map(|sealed| origin.cluster.unseal(&sealed).unwrap());
        assert_eq!(plain, expected);
    }
    origin.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_list_of_revocations_refuses_its_tokens_and_is_not_overwritten() {
    let origin = Origin::start("unreadable-revocations").await;
    let id = TokenId::of("refund");
    revoke(&origin.cluster, id, u64::MAX, 0).await.unwrap();
    assert_eq!(origin.refusal(protected(), &token("refund")).await, Some(Reason::TokenRevoked));
    let name = format!("revoked/{}", id.0 % 64);
    let cut = origin.get(&name).unwrap().slice(..15);
    origin.put(&name, cut.clone()).await;
    assert_eq!(origin.refusal(protected(), &token("refund")).await, Some(Reason::Unavailable));
    assert_ne!(TokenId::of("other").0 % 64, id.0 % 64);
    assert_eq!(origin.refusal(protected(), &token("other")).await, None);
    assert!(matches!(revoke(&origin.cluster, id, 1, 0).await, Err(RevokeError::Unreadable)));
    assert_eq!(origin.get(&name), Some(cut));
    origin.stop().await;
}
