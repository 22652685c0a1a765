//! `[[fallback]]`: an image or a file that feeds a stream while that has no publisher.
//!
//! Every origin keeps it encoded in the stream's format. One of them claims the stream as a publisher
//! would, and loops the frames.

mod api;
pub(crate) mod config;
mod format;
mod lacking;
mod library;
mod loader;
mod playout;
mod run;
mod sharing;
mod supervisor;
#[cfg(test)]
mod tests;
mod turn;

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_cluster::command::{FALLBACK_VERSION, Role};
use headwater_config::{Entry, NodeRole, Tree};
use headwater_context::calls::CallKind;
use headwater_context::versions::other_origins;
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use headwater_live::sessions::{Role as SessionRole, SessionSnapshot};
use headwater_media::StreamName;
use parking_lot::Mutex;

use self::api::Ending;
use self::config::{Fallback, Location};
use self::library::Library;
use self::loader::{LoadError, Loader};
use self::supervisor::Supervisor;

/// A publisher that has waited this long for its first keyframe is worth a warning.
const KEYFRAME_WAIT_MICROS: i64 = 5_000_000;

/// The fallbacks of all streams.
pub struct Fallbacks {
    context: Arc<Context>,
    library: Arc<Library>,
    /// What keeps this origin from showing a stream's fallback, or all of it.
    problems: Mutex<HashMap<StreamName, String>>,
}

impl Fallbacks {
    pub fn new(context: &Arc<Context>) -> Arc<Self> {
        let (views, reloads) = (context.cluster.view(), context.reloads.clone());
        // A relay may lack the section, but sees the format that the owner stores.
        context.streams.know_fallbacks(move |stream| {
            Fallback::of(&reloads.borrow(), stream).is_some()
                || format::FORMATS.get(&views.borrow(), stream).is_ok_and(|it| it.is_some())
        });
        let library = Library::new(context.reloads.clone());
        Arc::new(Self { context: Arc::clone(context), library, problems: Mutex::default() })
    }

    /// Checks the files that a configuration names, without a node.
    ///
    /// # Errors
    /// The first file that cannot be read or used, and the cause.
    pub async fn check_files(config: &Tree) -> Result<(), String> {
        let sections = config.list::<Fallback>().iter();
        let locations = sections.filter_map(Fallback::location);
        for location in locations.filter(|_| config.cluster.role != NodeRole::Relay) {
            let loaded = Loader::without_copies(config).load(location).await;
            loaded.map_err(|error| format!("fallback: {}", refusal(location, &error)))?;
        }
        Ok(())
    }

    /// The name of a running origin that would take a fallback for a publisher, and so keep its own
    /// publishers and sources waiting.
    fn older_origin(&self) -> Option<String> {
        let versions = self.context.cluster.heard_versions();
        let is_older = |id| versions.iter().any(|it| it.0 == id && it.1 < FALLBACK_VERSION);
        let older = other_origins(&self.context.cluster).into_iter().find(|it| is_older(it.id));
        older.map(|origin| origin.name.to_string())
    }

    fn has_waiting_publisher(&self, stream: &StreamName) -> bool {
        let now = self.context.clock.now();
        let has_waited = |session: &SessionSnapshot| {
            let is_publisher = session.info.role == SessionRole::Publisher;
            is_publisher && now.micros_since(session.since) > KEYFRAME_WAIT_MICROS
        };
        self.context.streams.is_on_fallback(stream)
            && self.context.sessions.of(stream).iter().any(has_waited)
    }
}

fn refusal(location: &Location, error: &LoadError) -> String {
    format!("from: {location}: {error}")
}

#[async_trait]
impl Capability for Fallbacks {
    fn api(self: Arc<Self>, api: &mut Api) {
        api::add(self, api);
    }

    async fn run(self: Arc<Self>) {
        if self.context.cluster.role() == Role::Origin {
            tokio::join!(
                Supervisor::new(Arc::clone(&self)).run(),
                sharing::run(&self.context, Some(&self.library))
            );
        } else if self.context.offers_to_own() {
            sharing::run(&self.context, None).await;
        }
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::EndFallback]
    }

    async fn answer(&self, _: CallKind, stream: &[u8]) -> Vec<u8> {
        let stream = str::from_utf8(stream).ok().and_then(|name| StreamName::parse(name).ok());
        vec![stream.map_or(Ending::NotOn, |stream| self.end_here(&stream)) as u8]
    }

    async fn probe(&self, entry: &dyn Entry, file: &Arc<Tree>) -> Result<(), String> {
        let location = (entry as &dyn Any).downcast_ref().and_then(Fallback::location);
        let Some(location) = location.filter(|_| self.context.cluster.role() == Role::Origin)
        else {
            return Ok(());
        };
        // On a task of its own, so that the new content arrives even if the caller stops waiting.
        let (library, own, file) = (Arc::clone(&self.library), location.clone(), Arc::clone(file));
        let loaded = tokio::spawn(async move { library.load(&own, &file).await }).await;
        loaded.map_err(|panic| panic.to_string())?.map_err(|error| refusal(location, &error))
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        let config = self.context.config();
        let Some((_, location)) = Fallback::of(&config, stream) else { return Vec::new() };
        let problem = self.problems.lock().get(stream).map(|why| format!("the fallback: {why}"));
        let older = self.older_origin().map(|origin| {
            format!(
                "there is no fallback while the origin {origin} runs an older release: upgrade it"
            )
        });
        let waiting = self.has_waiting_publisher(stream).then(|| {
            "a publisher is connected, but the fallback goes on until it sends a keyframe: check \
             its video, and set its keyframe interval to 2 s"
                .to_owned()
        });
        let lacking = other_origins(&self.context.cluster).into_iter().filter_map(|origin| {
            let cause = lacking::cause(&self.context, origin.id, location)?;
            Some(format!("the origin {} could not show the fallback: {cause}", origin.name))
        });
        [problem, older, waiting].into_iter().flatten().chain(lacking).collect()
    }
}
