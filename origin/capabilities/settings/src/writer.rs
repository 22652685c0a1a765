//! Commits changes. All go to the leader, so that a busy writer there cannot starve one elsewhere.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_cluster::cluster::ProposeError;
use headwater_cluster::command::FIRST_REQUIRED_VERSION;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_config::json::Values;
use headwater_context::calls::CallKind;
use headwater_context::versions::other_origins;
use serde::{Deserialize, Serialize};

use crate::audit::{self, AuditEntry, Series};
use crate::change::{Change, Plan, check_as_in_file, list_named};
use crate::record::{seal, unseal};
use crate::views::EntryView;
use crate::{FEW_ENTRIES, SettingsError, SettingsService};

/// Changes on their way to the leader. They share a connection with the cluster's own requests.
pub(crate) const FORWARDS_MAX: usize = 4;
/// An origin that takes longer is not waited for.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for reading a file. One that is missing is reported far sooner.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Two writers race only while the leader changes.
const ATTEMPTS_MAX: usize = 5;

#[derive(Serialize, Deserialize)]
enum Call {
    /// With an index of the log that has all changes which were answered before it.
    Change(Box<Change>, u64),
    /// Whether the origin's own file allows this entry.
    Check { section: String, values: Values },
    /// Whether the origin can use what this entry names.
    Probe { section: String, values: Values },
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Done {
    pub(crate) is_new: bool,
    pub(crate) entry: Option<EntryView>,
}

type Outcome = Result<Done, SettingsError>;

impl SettingsService {
    pub(crate) async fn change(&self, change: Change) -> Outcome {
        let cluster = &self.context.cluster;
        self.require_current_nodes()?;
        // Waits out an election, and fails before the queue if there is no quorum.
        cluster.linearizable().await?;
        let read_index = cluster.view().borrow().index();
        self.probe_at_origins(&change).await?;
        let done = {
            // Local changes take a slot too, so that a forwarded one waits behind few of them.
            let _slot = self.forwards.acquire().await;
            match cluster.leader().filter(|leader| *leader != cluster.node()) {
                Some(leader) => {
                    let done = self.call(leader, &Call::Change(change.into(), read_index)).await?;
                    self.catch_up().await;
                    done
                }
                None => self.commit(&change, read_index).await?,
            }
        };
        if self.store.count() <= FEW_ENTRIES {
            self.apply().await;
        }
        Ok(done)
    }

    async fn call(&self, node: NodeId, call: &Call) -> Outcome {
        let cluster = &self.context.cluster;
        let sealed = seal(cluster, call)?;
        let answer = cluster.call_node(node, CallKind::ChangeSettings.with_body(&sealed)).await;
        let read = |json: Vec<u8>| {
            serde_json::from_slice(&json).map_err(|_| "its answer is unreadable".to_owned())
        };
        answer.and_then(read).map_err(|why| {
            SettingsError::Unavailable(format!(
                "the leader has not confirmed the change ({why}): read the entry to see whether it was made"
            ))
        })?
    }

    pub(crate) async fn answer_origin(&self, sealed: &[u8]) -> Vec<u8> {
        let outcome = match unseal(&self.context.cluster, sealed) {
            Some(Call::Change(change, read_index)) => self.commit(&change, read_index).await,
            Some(Call::Check { section, values }) => {
                check_as_in_file((&self.store.file(), self.store.schemas), &section, &values)
                    .map(|_| Done::default())
            }
            Some(Call::Probe { section, values }) => self.probe(&section, &values).await,
            None => Err(SettingsError::Unavailable(
                "an origin cannot read the request: run the same release on all".into(),
            )),
        };
        // The caller reports an empty answer as unreadable.
        serde_json::to_vec(&outcome).unwrap_or_default()
    }

    /// The entry and its line in the audit log are one command.
    async fn commit(&self, change: &Change, read_index: u64) -> Outcome {
        let (cluster, _turn) = (&self.context.cluster, self.turn.lock().await);
        let traits = list_named(&self.store.file(), &change.section)?.traits();
        if !cluster.require_version(traits.required_version.max(FIRST_REQUIRED_VERSION)).await {
            return Err(SettingsError::OlderNode("an origin is down, or".into()));
        }
        for attempt in 0..ATTEMPTS_MAX {
            if attempt > 0 || cluster.view().borrow().index() < read_index {
                cluster.linearizable().await?;
            }
            let (view, mut plan) = self.plan(change)?;
            if !plan.writes.is_empty() {
                self.check_at_other_origins(&plan).await?;
                let line = self.audit.entry(change.act.clone(), Some(change.details(&plan)));
                let lines = [AuditEntry { node: change.node.clone(), ..line }];
                plan.writes.extend(audit::append(cluster, &view, Series::Settings, &lines)?);
                if !cluster.replace_shared(&view, plan.writes).await? {
                    continue;
                }
                lines[0].log();
            }
            let entry = plan.new.map(|new| EntryView {
                warnings: Some(plan.warnings),
                ..EntryView::stored(&new, traits.is_ordered)
            });
            return Ok(Done { is_new: plan.old.is_none(), entry });
        }
        Err(ProposeError::TooBusy.into())
    }

    fn plan(&self, change: &Change) -> Result<(Arc<View>, Plan), SettingsError> {
        let (node, file) = (self.store.node()?, self.store.file());
        let is_checked_at_reload =
            list_named(&file, &change.section)?.traits().is_checked_at_reload;
        if is_checked_at_reload {
            // The check compares with what is in force.
            node.apply_stored();
        }
        let (catalog, now) =
            (self.store.catalog(), self.context.clock.now().micros().max(0) as u64);
        let plan = change.plan(&catalog, &self.context.cluster, self.store.schemas, now)?;
        if is_checked_at_reload {
            node.check(&change.outcome(&catalog, &plan))
                .map_err(|error| SettingsError::Invalid(format!("{error:#}")))?;
        }
        Ok((Arc::clone(&catalog.view), plan))
    }

    async fn probe(&self, section: &str, values: &Values) -> Outcome {
        let (node, file) = (self.store.node()?, self.store.file());
        let (entry, _) = check_as_in_file((&file, self.store.schemas), section, values)?;
        node.probe(&*entry, &file).await.map_err(SettingsError::Invalid)?;
        Ok(Done::default())
    }

    /// Before the change goes to the leader, since a download may take long.
    async fn probe_at_origins(&self, change: &Change) -> Result<(), SettingsError> {
        if !list_named(&self.store.file(), &change.section)?.traits().is_probed {
            return Ok(());
        }
        let Some(new) = self.plan(change)?.1.new else { return Ok(()) };
        let (section, values) = (new.section.clone(), new.values());
        self.probe(&section, &values).await?;
        self.ask_other_origins(&Call::Probe { section, values }, PROBE_TIMEOUT).await
    }

    /// Any origin may come to own a stream, and their files may differ.
    async fn check_at_other_origins(&self, plan: &Plan) -> Result<(), SettingsError> {
        let Some(new) = &plan.new else { return Ok(()) };
        let call = Call::Check { section: new.section.clone(), values: new.values() };
        self.ask_other_origins(&call, CHECK_TIMEOUT).await
    }

    async fn ask_other_origins(&self, call: &Call, timeout: Duration) -> Result<(), SettingsError> {
        let origins = other_origins(&self.context.cluster);
        let checks =
            origins.iter().map(|origin| tokio::time::timeout(timeout, self.call(origin.id, call)));
        let answers = join_all(checks.collect::<Vec<_>>()).await;
        for (origin, answer) in origins.iter().zip(answers) {
            // One that does not answer reports a problem of its own when it applies the entry.
            if let Ok(Err(SettingsError::Invalid(why))) = answer {
                return Err(SettingsError::Invalid(format!(
                    "on the origin {}: {why}",
                    origin.name
                )));
            }
        }
        Ok(())
    }
}
