//! What Baton's replicas and controllers tell each other, and the lab's ids and times in their terms.

use crate::model::{Entries, Id, Tick, Value};
use controller::replicas::SetSummary;
use ha::MasterAddress;
use ha::replica::epochs::EpochHistory;
use ha::replica::master::LinkId;
use ha::replica::role::{BrokerSetView, ControllerRequest};
use proto::{BrokerId, Epoch, Millis, Offset};
use std::collections::BTreeSet;
use std::fmt;

pub const MIN_IN_SYNC_REPLICAS: usize = 2;

/// An answer names the time of its request, as `asked`. Without a view it is a refusal.
#[derive(Clone, Debug)]
pub enum Message {
    Heartbeat { promised: Epoch, epoch: Epoch, max_offset: Offset },
    Hint { master_epoch: Epoch, sync_state_set_epoch: i32 },
    Ask { asked: Tick, request: ControllerRequest, boot: Tick, promised: Epoch },
    Answer { asked: Tick, view: Option<View> },
    Notify(View),
    Alter { asked: Tick, epoch: Epoch, set: BTreeSet<BrokerId>, set_epoch: i32 },
    Altered { asked: Tick, view: Option<View> },
    Connect { link: LinkId },
    Handshake { link: LinkId, epochs: EpochHistory, end: Offset },
    Transfer { link: LinkId, offset: usize, values: Entries<Value> },
    Ack { link: LinkId, offset: usize },
    Close { link: LinkId },
}

#[derive(Clone)]
pub struct View(pub BrokerSetView);

impl From<SetSummary> for View {
    fn from(set: SetSummary) -> View {
        let (members, epoch, boot_id) = (set.members(), set.master_epoch, set.master_boot_id);
        let master = set.master.zip(set.master_address);
        let master = master.map(|(id, address)| MasterAddress { id, address, ha_address: None, boot_id });
        View(BrokerSetView { epoch, master, set: members.into() })
    }
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set: Vec<_> = self.0.set.members.iter().map(|it| node(*it)).collect();
        write!(f, "epoch: {}, master: {:?}, set: {set:?}", self.0.epoch, self.0.master.as_ref().map(|it| node(it.id)))
    }
}

pub fn broker_id(node: Id) -> BrokerId {
    BrokerId(node as i64 + 1)
}

pub fn node(id: BrokerId) -> Id {
    id.get() as Id - 1
}

pub fn millis(ticks: Tick) -> Millis {
    50 * ticks as Millis
}
