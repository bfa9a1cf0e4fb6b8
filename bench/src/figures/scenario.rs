//! The faults that `baton-bench figures` measures.

/// What is done to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// Start it, and look at it idle
    Start,
    /// SIGKILL the master
    KillMaster,
    /// SIGSTOP the master
    HangMaster,
    /// Cut the master's host off the network; needs root
    CutMaster,
    /// SIGKILL the controller leader
    KillLeader,
    /// SIGKILL both
    KillBoth,
}

impl Scenario {
    pub fn label(self) -> &'static str {
        match self {
            Scenario::Start => "start",
            Scenario::KillMaster => "kill -9 of the master",
            Scenario::HangMaster => "SIGSTOP of the master",
            Scenario::CutMaster => "the master's host is cut off",
            Scenario::KillLeader => "kill -9 of the controller leader",
            Scenario::KillBoth => "kill -9 of controller leader and master",
        }
    }
}

impl From<Scenario> for &'static str {
    fn from(scenario: Scenario) -> Self {
        scenario.label()
    }
}
