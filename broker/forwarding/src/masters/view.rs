//! Chooses where the requests for a broker set go, from what its replicas say of themselves. Pure.

use proto::code::response;
use proto::header::WatchRoleResponse;
use proto::remoting::Frame;
use proto::{Epoch, Millis};
use std::collections::BTreeMap;

/// What a replica has answered last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    /// It has not answered yet, or has no role.
    Pending,
    Unreachable,
    /// RocketMQ's broker, or an earlier release. Only the nameservers know its role.
    Foreign,
    Slave {
        epoch: Epoch,
    },
    Master {
        epoch: Epoch,
    },
}

impl Report {
    /// Reads the answer to BATON_WATCH_ROLE of a replica that is to be in `set`.
    pub fn of_answer(set: &str, answer: &Frame) -> Report {
        match (answer.code, answer.header::<WatchRoleResponse>()) {
            // The last one comes from a replica that has just started, and does not know the asker's user yet.
            (response::GO_AWAY | response::SYSTEM_BUSY | response::SERVICE_NOT_AVAILABLE, _) => Report::Unreachable,
            // Another set's broker has taken the address.
            (response::SUCCESS, Ok(role)) if role.broker_name != set => Report::Unreachable,
            (response::SUCCESS, Ok(WatchRoleResponse { epoch: None, .. })) => Report::Pending,
            (response::SUCCESS, Ok(WatchRoleResponse { epoch: Some(epoch), is_master, .. })) => {
                if is_master {
                    Report::Master { epoch }
                } else {
                    Report::Slave { epoch }
                }
            }
            _ => Report::Foreign,
        }
    }

    fn epoch(self) -> Option<Epoch> {
        match self {
            Report::Slave { epoch } | Report::Master { epoch } => Some(epoch),
            Report::Pending | Report::Unreachable | Report::Foreign => None,
        }
    }
}

/// The broker to which a relay opens its link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub set: String,
    pub address: String,
    pub access: Access,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It executes requests at this epoch or never, and passes none on.
    Master { epoch: Epoch },
    /// It serves reads, and forwards writes if it reaches a master.
    Replica,
    /// See [`Report::Foreign`].
    Foreign,
}

impl Target {
    /// Whether this broker's log tells for good what `earlier` has appended.
    pub fn succeeds(&self, earlier: &Target) -> bool {
        self.set == earlier.set && self.epoch().zip(earlier.epoch()).is_some_and(|(own, older)| own > older)
    }

    pub fn epoch(&self) -> Option<Epoch> {
        if let Access::Master { epoch } = self.access { Some(epoch) } else { None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Availability {
    Master(Target),
    /// A master has been missing for a short time only. Requests wait for the next one.
    Electing,
    /// No master has come in time, or it cannot be reached from here.
    WithoutMaster(Target),
    /// No replica can be reached.
    Down,
}

impl Availability {
    pub fn target(&self) -> Option<&Target> {
        match self {
            Availability::Master(target) | Availability::WithoutMaster(target) => Some(target),
            Availability::Electing | Availability::Down => None,
        }
    }

    /// Whether the set takes writes, or probably will in a moment.
    pub fn expects_master(&self) -> bool {
        matches!(self, Availability::Master(_) | Availability::Electing)
    }
}

/// What is known of one broker set.
#[derive(Debug)]
pub struct SetView {
    name: String,
    /// How long a master is awaited.
    hold_ms: Millis,
    /// The address that the nameservers give id 0.
    pub registered_master: Option<String>,
    /// By the replica's address.
    pub reports: BTreeMap<String, Report>,
    has_had_master: bool,
    masterless_since: Option<Millis>,
}

impl SetView {
    pub fn new(name: &str, hold_ms: Millis) -> SetView {
        SetView {
            name: name.to_owned(),
            hold_ms,
            registered_master: None,
            reports: BTreeMap::new(),
            has_had_master: false,
            masterless_since: None,
        }
    }

    /// Call this after each change, and now and then while the set has no master.
    pub fn availability(&mut self, now: Millis) -> Availability {
        if let Some(master) = self.master() {
            self.has_had_master = true;
            self.masterless_since = None;
            return Availability::Master(master);
        }
        let masterless_since = *self.masterless_since.get_or_insert(now);
        if self.reports.values().all(|report| *report == Report::Unreachable) {
            return Availability::Down;
        }
        let may_come = self.has_had_master || self.reports.values().any(|report| *report == Report::Pending);
        if may_come && now < masterless_since + self.hold_ms {
            return Availability::Electing;
        }
        self.best_replica().map_or(Availability::Down, Availability::WithoutMaster)
    }

    /// A replaced master that is silent or cut off still calls itself master, but at an older epoch than some replica.
    fn master(&self) -> Option<Target> {
        let is_registered = |address: &String| self.registered_master.as_ref() == Some(address);
        let with = |wanted: Report| self.reports.iter().filter(move |(_, report)| **report == wanted);
        let newest = self.reports.values().filter_map(|report| report.epoch()).max();
        let own = newest.and_then(|epoch| {
            let (address, _) = with(Report::Master { epoch }).max_by_key(|(address, _)| is_registered(address))?;
            Some(self.target(address, Access::Master { epoch }))
        });
        let foreign = || with(Report::Foreign).find(|(address, _)| is_registered(address));
        own.or_else(|| foreign().map(|(address, _)| self.target(address, Access::Foreign)))
    }

    fn best_replica(&self) -> Option<Target> {
        let serving =
            self.reports.iter().filter(|(_, report)| !matches!(report, Report::Pending | Report::Unreachable));
        let (address, report) = serving.max_by_key(|(_, report)| report.epoch())?;
        Some(self.target(address, if *report == Report::Foreign { Access::Foreign } else { Access::Replica }))
    }

    fn target(&self, address: &str, access: Access) -> Target {
        Target { set: self.name.clone(), address: address.to_owned(), access }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Report::{Foreign, Master, Pending, Slave, Unreachable};

    /// The replicas have the addresses `0`, `1` and so on.
    fn after(view: &mut SetView, now: Millis, reports: &[Report]) -> String {
        view.reports = reports.iter().enumerate().map(|(index, report)| (index.to_string(), *report)).collect();
        match view.availability(now) {
            Availability::Master(target) => format!("master {} {:?}", target.address, target.access),
            Availability::WithoutMaster(target) => format!("replica {} {:?}", target.address, target.access),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_silent_master_counts_until_any_replica_knows_a_newer_epoch() {
        let view = &mut SetView::new("a", 2_500);
        let old = Master { epoch: Epoch(4) };
        assert_eq!(after(view, 0, &[old, Slave { epoch: Epoch(4) }, Pending]), "master 0 Master { epoch: 4 }");
        assert_eq!(after(view, 300, &[old, Slave { epoch: Epoch(5) }, Slave { epoch: Epoch(4) }]), "Electing");
        assert_eq!(
            after(view, 301, &[old, Slave { epoch: Epoch(5) }, Master { epoch: Epoch(5) }]),
            "master 2 Master { epoch: 5 }"
        );
    }

    #[test]
    fn a_slave_is_used_when_no_master_has_come_in_time() {
        let view = &mut SetView::new("a", 2_500);
        after(view, 0, &[Master { epoch: Epoch(0) }, Slave { epoch: Epoch(0) }]);
        assert_eq!(after(view, 1_000, &[Unreachable, Slave { epoch: Epoch(0) }]), "Electing");
        assert_eq!(after(view, 3_500, &[Unreachable, Slave { epoch: Epoch(0) }]), "replica 1 Replica");
        assert_eq!(after(view, 3_501, &[Unreachable, Unreachable]), "Down");
        assert_eq!(after(&mut SetView::new("a", 2_500), 0, &[Slave { epoch: Epoch(3) }]), "replica 0 Replica");
    }

    #[test]
    fn the_nameservers_name_the_master_among_rocketmqs_brokers() {
        let view = &mut SetView::new("a", 2_500);
        view.registered_master = Some("1".to_owned());
        assert_eq!(after(view, 0, &[Foreign, Foreign, Slave { epoch: Epoch(2) }]), "master 1 Foreign");
        assert_eq!(after(view, 1, &[Foreign, Foreign, Master { epoch: Epoch(3) }]), "master 2 Master { epoch: 3 }");
    }

    #[test]
    fn a_broker_of_another_set_at_a_replicas_address_is_not_used() {
        let role = WatchRoleResponse { broker_name: "b".to_owned(), epoch: Some(Epoch(7)), is_master: true };
        let answer = Frame::response(response::SUCCESS).with_header(&role);
        assert_eq!(["a", "b"].map(|set| Report::of_answer(set, &answer)), [Unreachable, Master { epoch: Epoch(7) }]);
        assert_eq!(Report::of_answer("a", &Frame::response(response::REQUEST_CODE_NOT_SUPPORTED)), Foreign);
    }
}
