//! Keeps a break's ads in shared values of their own, compressed. With real tracking URLs they are too large
//! for the value that the breaks of several streams share.
//!
//! A pod is written before its break names it, and never changes. Its name begins with its expiry.

use std::io::Read as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::state::{POLICIES_MAX, POLICY_BYTES_MAX};
use headwater_cluster::view::View;
use headwater_context::shared_map::Unreadable;
use headwater_media::WallTime;
use headwater_media::ad_break::Ad;

const PREFIX: &str = "ad-pods/";
/// The JSON of one break's ads, which every viewer of the library loads.
const POD_BYTES_MAX: usize = 2 << 20;
/// Of all pods. The cluster needs the rest.
pub(crate) const VALUES_MAX: usize = POLICIES_MAX as usize * 2 / 5;

#[derive(Debug, thiserror::Error)]
pub(crate) enum PodError {
    #[error("the URLs of a break's ads have more than {POD_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the cluster has no room for the ads of more breaks: add them less far ahead")]
    Full,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Cluster(#[from] SharedError),
}

/// Stores `ads` until `expires`, and returns the pod's name.
pub(crate) async fn write(
    cluster: &Cluster,
    ads: &[Ad],
    expires: WallTime,
) -> Result<String, PodError> {
    let json = serde_json::to_vec(ads).map_err(std::io::Error::from)?;
    if json.len() > POD_BYTES_MAX {
        return Err(PodError::TooLarge);
    }
    let mut packed = Vec::new();
    GzEncoder::new(&json[..], Compression::fast()).read_to_end(&mut packed)?;
    let pieces = packed.chunks(POLICY_BYTES_MAX);
    if cluster.view().borrow().shared_below(PREFIX).count() + pieces.len() > VALUES_MAX {
        return Err(PodError::Full);
    }
    let unique = getrandom::u64().map_err(|error| std::io::Error::other(error.to_string()))?;
    let pod = format!("{}-{unique:x}", expires.0);
    for (number, piece) in pieces.enumerate() {
        let value = |_: Option<&Bytes>| Some(Bytes::copy_from_slice(piece));
        change(cluster, &format!("{pod}/{number}"), value).await?;
    }
    Ok(pod)
}

async fn change(
    cluster: &Cluster,
    name: &str,
    value: impl FnMut(Option<&Bytes>) -> Option<Bytes>,
) -> Result<(), SharedError> {
    let _turn = headwater_context::shared_map::TURN.lock().await;
    cluster.change_shared(&format!("{PREFIX}{name}"), value).await
}

pub(crate) fn read(view: &View, pod: &str) -> Result<Vec<Ad>, Unreadable> {
    let pieces = (0..).map_while(|number| view.shared(&format!("{PREFIX}{pod}/{number}")));
    let packed = pieces.cloned().collect::<Vec<_>>().concat();
    let json = GzDecoder::new(&packed[..]).take(POD_BYTES_MAX as u64);
    serde_json::from_reader(std::io::BufReader::new(json))
        .map_err(|error| Unreadable::logged(format!("{PREFIX}{pod}"), error))
}

pub(crate) fn has_expired(pod: &str, now: WallTime) -> bool {
    pod.split('-').next().and_then(|time| time.parse().ok()).is_some_and(|time: i64| time <= now.0)
}

/// Removes the pods with these names. What fails is removed after its expiry.
pub(crate) async fn remove(cluster: &Cluster, is_unused: impl Fn(&str) -> bool) {
    let view = cluster.view().borrow().clone();
    let names: Vec<_> = view.shared_below(PREFIX).map(|(name, _)| name).collect();
    for name in names {
        if name.split('/').next().is_some_and(&is_unused)
            && let Err(error) = change(cluster, name, |_| None).await
        {
            return tracing::debug!(%error, "cannot remove old ads yet");
        }
    }
}
