//! The state of the node's own routes.

use std::sync::Arc;

use headwater_context::{Capability, Context};
use headwater_mesh::Mesh;
use headwater_tls::{Certificates, HttpsClient};
use headwater_transcode::video::Thumbnails;
use headwater_webrtc::WebRtcService;
use tokio::sync::{Mutex, watch};

use crate::access::SharedAccess;
use crate::app::{App, TlsAddresses};
use crate::capabilities::Capabilities;
use crate::reload::Reloader;

/// What the routes of a whole node have, and those that a program makes from an [`App`] lack.
pub(crate) struct Services {
    pub(crate) capabilities: Capabilities,
    pub(crate) access: Arc<SharedAccess>,
    pub(crate) reloader: Arc<Reloader>,
    /// Those of all listeners. The first answers ACME's challenges.
    pub(crate) certificates: Vec<Arc<Certificates>>,
    pub(crate) addresses: TlsAddresses,
    pub(crate) thumbnails: Thumbnails,
    /// Held from the check that an origin can be spared until it is removed.
    pub(crate) removal: Mutex<()>,
}

pub(crate) struct Site {
    pub(super) app: Arc<App>,
    pub(super) context: Arc<Context>,
    /// Those whose routes are served.
    pub(super) capabilities: Vec<Arc<dyn Capability>>,
    pub(super) webrtc: Arc<WebRtcService>,
    pub(super) services: Option<Arc<Services>>,
}

impl Site {
    /// Why clients of this node get no valid certificate, or why one is not renewed.
    pub(super) fn tls_problems(&self) -> Vec<String> {
        let all = self.services.iter().flat_map(|services| &services.certificates);
        all.filter_map(|certificates| certificates.problem()).collect()
    }

    pub(crate) fn whole(app: &Arc<App>, context: &Arc<Context>, services: &Arc<Services>) -> Self {
        Self {
            app: Arc::clone(app),
            context: Arc::clone(context),
            capabilities: services.capabilities.all.clone(),
            webrtc: Arc::clone(&services.capabilities.webrtc),
            services: Some(Arc::clone(services)),
        }
    }

    /// With the capabilities whose state is in `app`.
    pub(super) fn of(app: &Arc<App>) -> Self {
        let (_, reloads) = watch::channel(Arc::clone(app.config.tree()));
        let context = app.context(reloads, HttpsClient::default());
        let webrtc =
            WebRtcService::new(&context, app.current_sfu(), app.webrtc.clone(), None, None);
        let mesh = Mesh::new(&context, Arc::clone(&app.bridge));
        Self {
            app: Arc::clone(app),
            context,
            capabilities: vec![webrtc.clone(), mesh],
            webrtc,
            services: None,
        }
    }

    /// The capabilities by name, on a whole node.
    pub(super) fn named(&self) -> Option<&Capabilities> {
        Some(&self.services.as_ref()?.capabilities)
    }
}
