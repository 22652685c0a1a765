//! Makes the node's capabilities, and joins those that must meet.

use std::sync::Arc;

use headwater_ads::AdService;
use headwater_context::stream_rules::StreamRules;
use headwater_context::versions::NodeVersions;
use headwater_context::{Capability, Context};
use headwater_drm::{ContentKeys, DrmService};
use headwater_mesh::Mesh;
use headwater_mesh::ownership::{Clustered, RelayOwners};
use headwater_observe::Observer;
use headwater_placement::{Placement, Probes};
use headwater_record::RecordService;
use headwater_room::{Replica, RoomService};
use headwater_settings::{SettingsService, Store};
use headwater_sources::{Fallbacks, Sources, Standbys};
use headwater_sports::Sports;
use headwater_transcode::video::Transcoder;
use headwater_webrtc::WebRtcService;

use crate::app::App;
use crate::backup::Backups;

/// A capability has a field only if the node's own routes or commands call it.
pub(crate) struct Capabilities {
    /// In the order in which they finish.
    pub(crate) all: Vec<Arc<dyn Capability>>,
    pub(crate) webrtc: Arc<WebRtcService>,
    pub(crate) rooms: Arc<RoomService>,
    pub(crate) ads: Arc<AdService>,
    pub(crate) recordings: Arc<RecordService>,
    pub(crate) sports: Arc<Sports>,
    pub(crate) standbys: Arc<Standbys>,
    pub(crate) observer: Arc<Observer>,
    pub(crate) placement: Arc<Placement>,
}

impl Capabilities {
    /// The cluster was opened with `replica`, and the packager was made with `keys`.
    pub(crate) fn new(
        app: &Arc<App>,
        context: &Arc<Context>,
        rules: &mut StreamRules,
        replica: Arc<Replica>,
        keys: Arc<ContentKeys>,
        (store, ownership): (Arc<Store>, &Clustered),
    ) -> Self {
        let observer = Observer::new(context, app.probes());
        let transcoder = Transcoder::new(crate::node::options::video(&context.startup));
        let probes = Probes {
            sfu: app.current_sfu(),
            tree: app.bridge.clone(),
            starts: observer.clone(),
            transcoder,
        };
        let placement = Placement::new(context, probes);
        let webrtc = WebRtcService::new(
            context,
            app.current_sfu(),
            app.webrtc.clone(),
            Some(observer.clone()),
            Some(placement.placer()),
        );
        let recordings = RecordService::new(context, observer.events());
        let versions = NodeVersions::new(&context.cluster);
        let sports = Sports::new(context, rules, versions.releases());
        let rooms = RoomService::new(
            context,
            replica,
            (app.bridge.clone(), observer.events(), recordings.clone()),
            sports.clone(),
            crate::assets::sale_page,
        );
        let ads = AdService::new(context, rules.share());
        let standbys = Standbys::new(context);
        let relay_owners = RelayOwners::new(context, ownership, store.clone());
        let settings = SettingsService::new(context, store, versions.releases());
        let all: Vec<Arc<dyn Capability>> = vec![
            webrtc.clone(),
            Mesh::new(context, Arc::clone(&app.bridge)),
            relay_owners,
            rooms.clone(),
            Arc::new(Backups { context: Arc::clone(context), hub: Arc::clone(&rooms.hub) }),
            DrmService::new(context, keys, versions.releases()),
            versions,
            recordings.clone(),
            ads.clone(),
            sports.clone(),
            Sources::new(context, rules.share()),
            standbys.clone(),
            Fallbacks::new(context),
            settings,
            placement.clone(),
            // Last, since the others have events to send as they finish.
            observer.clone(),
        ];
        Self { all, webrtc, rooms, ads, recordings, sports, standbys, observer, placement }
    }
}
