//! The link of a gateway that is not in the leader's process. It shakes no hands, and is up only while the leader says
//! so. If the gateway alone loses the node, it connects again to the same run of that node.

use super::{Link, answered};
use crate::leader::NodeState;
use proto::failpoint::Bug;
use proto::{DataNode, Error, Reaction, Result, SqlState};
use std::sync::Arc;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Mirrored {
    /// What the leader said last. `None` in the leader's own process.
    state: Option<NodeState>,
    /// When the first attempt to connect again began, by the gateway's clock.
    lost_since: Option<Duration>,
}

impl Mirrored {
    /// The leader's generation and the node's process, while the leader says that it is up.
    fn run(&self) -> Option<(u64, Option<u64>)> {
        self.state.as_ref().and_then(|state| Some((*state.generation.as_ref().ok()?, state.process)))
    }
}

impl Link {
    /// What the leader tells gateways of the node.
    pub fn state(&self) -> NodeState {
        let (is_avoided, is_disk_working) = (self.is_avoided(), self.is_disk_working());
        let state = self.shared.state.read();
        NodeState {
            generation: state.node.as_ref().map(|_| state.generation).ok_or_else(|| state.reason.clone()),
            process: state.node.as_ref().and_then(|node| node.process()),
            protocol: state.protocol,
            flight_addr: state.flight_addr.clone(),
            damaged: state.damaged.clone(),
            is_avoided,
            is_disk_working,
        }
    }

    /// `connect` reaches the given process of the node.
    pub fn adopt(&self, told: NodeState, connect: impl FnOnce(Option<u64>) -> Result<Arc<dyn DataNode>>) {
        let mut mirrored = self.shared.mirrored.lock();
        self.adopt_disk(told.is_avoided, told.is_disk_working);
        {
            let mut state = self.shared.state.write();
            (state.damaged, state.protocol) = (told.damaged.clone(), told.protocol);
        }
        match &told.generation {
            Err(_) if Bug::OwnNodeView.is_on() => {}
            Err(reason) => self.set_down(reason.clone()),
            Ok(generation) if mirrored.run() == Some((*generation, told.process)) => {}
            Ok(_) => {
                mirrored.lost_since = None;
                // It was down in between, which ends the calls under way.
                self.set_down(Error::new(SqlState::CONNECTION_FAILURE, "the leader has connected to it anew"));
                match connect(told.process) {
                    Ok(node) => self.set_up(node, told.flight_addr.clone()),
                    Err(error) => self.set_down(error),
                }
            }
        }
        mirrored.state = Some(told);
    }

    /// Does nothing unless the node is down here and up on the leader.
    pub async fn reconnect(&self, now: Duration, connect: impl FnOnce(Option<u64>) -> Result<Arc<dyn DataNode>>) {
        let run = {
            let mut mirrored = self.shared.mirrored.lock();
            let Some(run) = mirrored.run().filter(|_| !self.is_up()) else { return };
            mirrored.lost_since.get_or_insert(now);
            run
        };
        let Ok(node) = connect(run.1) else { return };
        let hello = answered(self.shared.timeouts.hello, Reaction::Retry, node.hello()).await;
        let mut mirrored = self.shared.mirrored.lock();
        if hello.is_ok() && mirrored.run() == Some(run) && !self.is_up() {
            mirrored.lost_since = None;
            self.set_up(node, mirrored.state.as_ref().and_then(|state| state.flight_addr.clone()));
        }
    }

    /// The leader's generation, if the node is up there and does not answer here.
    pub fn unreached(&self) -> Option<u64> {
        self.down_reason().filter(|reason| reason.code == SqlState::CONNECTION_FAILURE)?;
        Some(self.shared.mirrored.lock().run()?.0)
    }

    pub fn unreached_since(&self) -> Option<Duration> {
        self.unreached()?;
        self.shared.mirrored.lock().lost_since
    }
}
