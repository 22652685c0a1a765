//! The applications, the first parts of stream names, for which the cluster has signed stream keys. RTMP
//! encoders that connect to one are not asked for a password.

use std::collections::BTreeSet;

use bytes::Bytes;
use headwater_access::StreamGlob;
use headwater_cluster::view::View;

use crate::{SettingsError, SettingsService};

const NAME: &str = "key-applications";
/// Beyond this many, every application counts as having keys.
const APPLICATIONS_MAX: usize = 500;
const ALL: &str = "*";

/// What cannot be read counts as all, since a stream key must not be locked out.
fn read(stored: Option<&Bytes>) -> BTreeSet<String> {
    let read =
        stored.map(|json| serde_json::from_slice(json).unwrap_or_else(|_| [ALL.into()].into()));
    read.unwrap_or_default()
}

pub fn key_applications(view: &View) -> Vec<StreamGlob> {
    read(view.shared(NAME)).iter().filter_map(|text| StreamGlob::parse(text)).collect()
}

/// The value with `new` in it; `None` if `stored` has them all.
fn with(stored: Option<&Bytes>, new: &BTreeSet<String>) -> Option<Bytes> {
    let mut all = read(stored);
    if all.contains(ALL) || all.is_superset(new) {
        return None;
    }
    all.extend(new.iter().cloned());
    if all.len() > APPLICATIONS_MAX {
        all = [ALL.into()].into();
    }
    serde_json::to_vec(&all).ok().map(Bytes::from)
}

impl SettingsService {
    /// Notes the applications of a token that may publish these patterns.
    pub(crate) async fn note_key_applications(
        &self,
        publish: &[String],
    ) -> Result<(), SettingsError> {
        let patterns = publish.iter().filter_map(|text| StreamGlob::parse(text));
        let new = patterns.map(|pattern| pattern.application().to_string()).collect();
        let (cluster, access) = (&self.context.cluster, &self.context.access);
        let view = || cluster.view().borrow().clone();
        if with(view().shared(NAME), &new).is_some() {
            cluster.change_shared(NAME, |old| with(old, &new).or_else(|| old.cloned())).await?;
            // So that the key works at once, at least here.
            access.set_key_applications(key_applications(&view()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_grows_to_its_limit_and_what_is_unreadable_stays() {
        let names = |count| (0..count).map(|number: usize| format!("shop-{number}")).collect();
        let two = with(None, &names(2));
        assert_eq!(read(two.as_ref()), names(2));
        assert_eq!(with(two.as_ref(), &names(1)), None);
        assert_eq!(with(two.as_ref(), &names(APPLICATIONS_MAX + 1)).unwrap(), r#"["*"]"#);
        assert_eq!(with(Some(&"{".into()), &names(1)), None);
    }
}
