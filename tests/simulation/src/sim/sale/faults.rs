//! What goes wrong in the saleroom, and when it ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_room::file_of;
use headwater_room::testing::Condition;
use openraft::async_runtime::WatchReceiver as _;

use super::super::net::Conditions;
use super::people::BID_ROOMS;
use super::{Bug, Saleroom, audit};
use headwater_cluster::id::NodeId;

const SYNC_DELAY: Duration = Duration::from_millis(4);

/// When each fault ends, in the saleroom's milliseconds.
#[derive(Default)]
pub(super) struct Faults {
    down: BTreeMap<NodeId, u64>,
    bad_disks: BTreeMap<NodeId, u64>,
    heal_at: Option<u64>,
    /// Since when no majority runs.
    outage: Option<u64>,
}

impl Faults {
    pub(super) async fn inject(&mut self, sale: &Arc<Saleroom>) -> Result<(), String> {
        self.end_due(sale, sale.now()).await?;
        self.crashes(sale);
        self.disks(sale);
        self.network(sale);
        if sale.permille(15) {
            flip(sale);
        }
        if sale.permille(10) {
            sale.books.lock().is_receiver_down ^= true;
        }
        Ok(())
    }

    pub(super) async fn end(&mut self, sale: &Arc<Saleroom>) -> Result<(), String> {
        sale.world.net.set_conditions(Conditions::GOOD);
        sale.books.lock().is_receiver_down = false;
        self.end_due(sale, u64::MAX).await
    }

    async fn end_due(&mut self, sale: &Arc<Saleroom>, now: u64) -> Result<(), String> {
        let back: Vec<_> = self.down.extract_if(.., |_, at| *at <= now).map(|(id, _)| id).collect();
        if !back.is_empty()
            && let Some(since) = self.outage.take()
        {
            sale.books.lock().outages.push(since..sale.now());
        }
        for id in back {
            if !sale.stopped.lock().contains(&id) {
                sale.start(id).await?;
            }
        }
        for (id, _) in self.bad_disks.extract_if(.., |_, at| *at <= now) {
            sale.origins.lock().get(&id).into_iter().for_each(|it| it.files.set(sale.healthy()));
            sale.world.nodes.lock()[&id].disk.set_delay_max(SYNC_DELAY);
        }
        if self.heal_at.take_if(|at| *at <= now).is_some() {
            sale.world.net.heal();
        }
        Ok(())
    }

    fn crash(&mut self, sale: &Saleroom, id: NodeId, until: u64) {
        if sale.crash(id) {
            sale.books.lock().tally.crashes += 1;
            self.down.insert(id, until);
        }
    }

    fn crashes(&mut self, sale: &Saleroom) {
        let (ids, now) = (sale.ids(), sale.now());
        if sale.permille(10) {
            self.crash(sale, sale.pick(ids.clone()).unwrap(), now + sale.range(5, 1_200));
        }
        if sale.permille(3) {
            ids.iter().for_each(|id| self.crash(sale, *id, now + sale.range(5, 400)));
        }
        // All but the leader, which goes on stamping batches.
        let leads = |id: &NodeId| {
            sale.raft(*id).is_some_and(|raft| {
                let metrics = raft.metrics().borrow_watched().clone();
                metrics.current_leader == Some(*id)
                    && metrics.membership_config.voter_ids().count() > 2
            })
        };
        if sale.permille(3)
            && ids.iter().all(|id| sale.hub(*id).is_some())
            && let Some(leader) = ids.iter().copied().find(leads)
        {
            let until = now + sale.range(1_200, 2_200);
            ids.iter().filter(|id| **id != leader).for_each(|id| self.crash(sale, *id, until));
            self.outage = Some(now);
        }
    }

    fn disks(&mut self, sale: &Saleroom) {
        let victims = match sale.range(0, 1_000) {
            0..15 => sale.pick(sale.ids()).into_iter().collect(),
            15..20 => sale.ids(),
            _ => return,
        };
        let until = sale.now() + sale.range(200, 3_000);
        for id in victims {
            let condition = match sale.range(0, 4) {
                0 => Condition::Full,
                1 => Condition::NoDescriptors,
                2 => Condition::FailsToSync,
                _ => Condition::FailsAfter(sale.range(0, 8) as u32),
            };
            sale.origins.lock()[&id].files.set(condition);
            if condition == Condition::Full {
                // Raft's own writes wait for space.
                sale.world.nodes.lock()[&id].disk.set_delay_max(Duration::from_millis(300));
            }
            sale.books.lock().tally.disk_faults += 1;
            self.bad_disks.insert(id, until);
        }
    }

    fn network(&mut self, sale: &Saleroom) {
        let net = &sale.world.net;
        if sale.permille(8) {
            let alone = sale.pick(sale.ids()).unwrap();
            for id in sale.ids().into_iter().filter(|id| *id != alone) {
                net.cut(id, alone);
                net.cut(alone, id);
            }
            self.heal_at = Some(sale.now() + sale.range(100, 1_500));
        }
        if sale.permille(8) {
            let bad = Conditions {
                loss: sale.range(0, 100),
                duplicated: sale.range(0, 100),
                delay_max: sale.range(500, 30_000),
            };
            net.set_conditions(if sale.permille(400) { bad } else { Conditions::GOOD });
        }
    }
}

/// Changes a bit of a log that two other origins have intact: the operator may be about to discard one.
fn flip(sale: &Saleroom) {
    let (victim, file) = (sale.pick(sale.ids()).unwrap(), file_of(sale.pick(BID_ROOMS).unwrap()));
    let origins = sale.origins.lock();
    let size = origins[&victim].files.durable(&file).len();
    let at = sale.range(0, size as u64) as usize;
    let others =
        origins.iter().filter(|(id, _)| **id != victim).map(|(_, it)| it.files.durable(&file));
    let intact =
        others.filter(|log| log.len() > at && audit::is_intact(log) && !audit::is_earlier(log));
    if size == 0 || audit::is_earlier(&origins[&victim].files.durable(&file)) || intact.count() < 2
    {
        return;
    }
    origins[&victim]
        .files
        .edit(&file, |log| log.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1));
    if sale.bug == Some(Bug::DamageUnseen) {
        origins[&victim].flips.lock().push((file, at as u64));
    }
    drop(origins);
    sale.books.lock().tally.flips += 1;
}
