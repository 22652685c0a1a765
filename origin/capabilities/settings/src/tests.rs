//! The service on a cluster of one, with the node's own sections and one that has secrets.

mod audit;
mod entries;
mod origins;
mod storage;
mod tokens;

use headwater_access::Secret;
use headwater_cluster::command::FIRST_REQUIRED_VERSION;
use headwater_config::{Header, HttpUrl, List, Schema, Traits, Tree, section};
use headwater_context::testing::{OPERATOR, TestNode};
use serde_json::{Value, json};

use super::*;

section! {
    /// A server with credentials.
    Target ["targets"] {
        /// Where it is.
        to: Option<HttpUrl> = None;
        /// Sent to it.
        token: Option<Secret> = None;
        /// Sent to it too.
        headers: Vec<Header> = Vec::new();
        /// A reload refuses "refused".
        note: Option<String> = None;
        /// A stored entry may name only one that the file names too.
        folder: Option<String> = None;
        /// Whether it is used.
        enabled: bool = true;
    }
}

const FOLDER_REFUSAL: &str = "folder: name it in the file first";
const FOLDER_WARNING: &str = "folder: the files in the old one are no longer listed";

impl List for Target {
    const TRAITS: Traits = Traits { is_checked_at_reload: true, stored_max: 12, ..Traits::PLAIN };

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        Ok(())
    }

    fn warnings_of_change(&self, old: &Self) -> Vec<String> {
        Vec::from_iter((self.folder != old.folder).then(|| FOLDER_WARNING.to_owned()))
    }

    fn check_reach(&self, file: &Tree) -> Result<(), String> {
        let is_in_file = file.list::<Self>().iter().any(|target| target.folder == self.folder);
        if self.folder.is_none() || is_in_file { Ok(()) } else { Err(FOLDER_REFUSAL.to_owned()) }
    }
}

const SCHEMAS: &[Schema] =
    &[Schema { add: |tree| tree.add_list(Vec::<Target>::new()), check: |_, _| (), reloaded: &[] }];

struct Rig {
    node: TestNode,
    service: Arc<SettingsService>,
    releases: watch::Sender<Releases>,
    turn: parking_lot::Mutex<()>,
}

impl Configured for Rig {
    fn check(&self, new: &Tree) -> anyhow::Result<()> {
        let is_refused = |target: &Target| target.note.as_deref() == Some("refused");
        anyhow::ensure!(!new.list().iter().any(is_refused), "not while it is live");
        Ok(())
    }

    fn apply_stored(&self) {
        let _turn = self.turn.lock();
        let Some(InForce { tree, access }) = self.service.store.changes() else { return };
        let mut settings = self.service.store.file().access_settings().unwrap();
        access.add_to(&mut settings);
        self.node.context.access.configure(settings);
        self.node.current.send_replace(tree);
    }
}

impl Rig {
    async fn start(toml: &str) -> Arc<Self> {
        let (mut node, releases) = (TestNode::start(SCHEMAS, toml).await, watch::Sender::default());
        let store = Store::new(node.context.cluster.clone(), SCHEMAS, node.context.config());
        let service = SettingsService::new(&node.context, store, releases.subscribe());
        node.serve(service.clone());
        let rig = Arc::new(Self { node, service, releases, turn: Default::default() });
        rig.service.store.connect(Arc::<Self>::downgrade(&rig));
        rig.apply_stored();
        rig
    }

    /// An operator's request, such as `GET settings`.
    async fn send(&self, request: &str, body: Value) -> (u16, Value) {
        self.node.send(OPERATOR, &request.replacen(' ', " /api/v1/", 1), &body.to_string()).await
    }

    async fn ok(&self, request: &str, body: Value) -> Value {
        let (status, answer) = self.send(request, body).await;
        assert!(status < 300, "{request}: {answer}");
        answer
    }

    async fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET {path}"), json!({})).await
    }

    async fn refuses(&self, request: &str, body: Value, (status, cause): (u16, &str)) {
        let (got, problem) = self.send(request, body).await;
        assert!(
            got == status && problem["detail"].as_str().unwrap().contains(cause),
            "{request}: {problem}"
        );
    }

    async fn status(
        &self,
        peer: &str,
        request: &str,
        (name, value): (&str, &str),
        body: Value,
    ) -> u16 {
        let (method, path) = request.split_once(' ').unwrap();
        let request = http::Request::builder()
            .method(method)
            .uri(format!("/api/v1/{path}"))
            .header(name, value);
        self.node.respond(peer, request, &body.to_string()).await.status().as_u16()
    }

    async fn overwrite(&self, name: &str, value: &[u8]) {
        self.node
            .context
            .cluster
            .change_shared(name, |_| Some(value.to_vec().into()))
            .await
            .unwrap();
    }

    /// Stores `count` shared values, named by `prefix` and a number from 0.
    async fn fill(&self, prefix: &str, count: usize, value: impl Fn(usize) -> Vec<u8>) {
        let cluster = &self.node.context.cluster;
        assert!(cluster.require_version(FIRST_REQUIRED_VERSION).await);
        let values =
            (0..count).map(|number| (format!("{prefix}{number}"), Some(value(number).into())));
        let per_command = (128 << 10) / value(0).len();
        for some in values.collect::<Vec<_>>().chunks(per_command) {
            let view = cluster.view().borrow().clone();
            assert!(cluster.replace_shared(&view, some.to_vec()).await.unwrap());
        }
    }
}

/// One member of each entry of a list.
fn column(list: &Value, member: &str) -> Vec<Value> {
    list["entries"].as_array().unwrap().iter().map(|entry| entry[member].clone()).collect()
}
