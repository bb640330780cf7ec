//! Faults within and between shards. None takes a shard's majority for good.

use std::time::Duration;

use crate::history::fleet::Fleet;
use crate::history::proxy::Passage;
use crate::random::Random;
use crate::wait;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    KillLeader,
    PauseLeader,
    /// Other shards can still reach the leader, and it can reach them.
    IsolateLeader,
    KillFollower,
    /// The requests of other shards arrive late, after their senders may have given up.
    StallRequests,
    /// A shard runs the requests of the others, which never hear of that.
    LoseReplies,
    /// All connections between shards break, again and again.
    BreakLinks,
    /// Leaders die while no shard can reach another.
    PartitionAndKillLeaders,
    /// Every shard changes its leader, and all nodes but the first [`STEADY_NODES`] are restarted.
    Maintenance,
}

pub const STEADY_NODES: usize = 2;

pub const FAULTS: [Fault; 8] = [
    Fault::KillLeader,
    Fault::PauseLeader,
    Fault::IsolateLeader,
    Fault::KillFollower,
    Fault::StallRequests,
    Fault::LoseReplies,
    Fault::BreakLinks,
    Fault::PartitionAndKillLeaders,
];

impl Fault {
    /// Causes the fault in two shards, so that it likely hits a migration, and then ends it.
    pub fn strike(self, fleets: &mut [Fleet], random: &mut Random) {
        if self == Self::Maintenance {
            for (name, fleet) in fleets.iter_mut().enumerate() {
                self.begin(fleet, random);
                for node in if name == 0 { STEADY_NODES } else { 0 }..fleet.len() {
                    fleet.terminate(node);
                    fleet.settle();
                    fleet[node].wait_ready();
                }
            }
            return;
        }
        let spared = random.below(fleets.len());
        // The longest outlasts the timeout of a link between shards.
        let time = Duration::from_millis(random.pick(&[300, 1200, 3500]));
        println!("history: {self:?} for {time:?}, except in shard {spared}");
        for (_, fleet) in fleets.iter_mut().enumerate().filter(|(name, _)| *name != spared) {
            wait::rest(Duration::from_millis(random.below(50) as u64));
            self.begin(fleet, random);
        }
        wait::rest(time);
        fleets.iter().for_each(|fleet| fleet.network.heal());
        fleets.iter_mut().for_each(Fleet::settle);
    }

    fn begin(self, fleet: &mut Fleet, random: &mut Random) {
        let (leader, all) = (fleet.leader(), fleet.all());
        let (followers, outside) = (fleet.others(&[leader]), [fleet.network.other_shards()]);
        match self {
            Self::Maintenance => fleet.make_leader(random.pick(&followers)),
            Self::KillLeader => fleet.kill(leader),
            Self::PauseLeader => fleet.pause(leader),
            Self::IsolateLeader => fleet.network.set_between(&[leader], &followers, Passage::Lost),
            Self::KillFollower => fleet.kill(random.pick(&followers)),
            Self::StallRequests => fleet.network.set(&outside, &all, Passage::Stalled),
            Self::LoseReplies => fleet.network.set(&all, &outside, Passage::Lost),
            Self::BreakLinks => {
                for passage in [Passage::Refused, Passage::Open].repeat(10) {
                    fleet.network.set_between(&outside, &all, passage);
                    wait::rest(Duration::from_millis(random.below(60) as u64));
                }
            }
            Self::PartitionAndKillLeaders => {
                fleet.network.set_between(&outside, &all, Passage::Lost);
                fleet.kill(leader);
            }
        }
    }
}
