//! Why a request that is meant for a master gets no answer of one.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardRefusal {
    /// Too many requests wait, or too many bytes.
    Full,
    /// No master was found in time.
    Late,
    /// The request had reached this host too long ago when a master was found.
    Outdated,
    /// A relay has passed the request on, and this replica is not the master at the epoch that the request names.
    NotMaster,
    /// The request may have been executed, and no master has said in time whether it was.
    Unknown,
    ShuttingDown,
    /// This process is outside the set, and reaches none of its replicas.
    Unreachable,
}

impl ForwardRefusal {
    /// Its name in metrics.
    pub fn label(self) -> &'static str {
        match self {
            ForwardRefusal::Full => "full",
            ForwardRefusal::Late => "no_master",
            ForwardRefusal::Outdated => "outdated",
            ForwardRefusal::NotMaster => "not_master",
            ForwardRefusal::Unknown => "unknown",
            ForwardRefusal::ShuttingDown => "stopping",
            ForwardRefusal::Unreachable => "unreachable",
        }
    }
}

impl std::fmt::Display for ForwardRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            ForwardRefusal::Full => "too many requests wait for a new master",
            ForwardRefusal::Late => "no master was found in time",
            ForwardRefusal::Outdated => "the request has waited here for too long to be passed on",
            ForwardRefusal::NotMaster => "this replica is not the master, nor to pass it on",
            ForwardRefusal::Unknown => "the master was lost on the way; the message may have been stored",
            ForwardRefusal::ShuttingDown => "this replica is stopping",
            ForwardRefusal::Unreachable => "no replica of the broker set can be reached",
        })
    }
}
