//! Takes requests to the masters of other broker sets, and follows these masters as a proxy does. So a send to another
//! set is stored once, and waits for no dead host.

use crate::peers::topology::BrokerSet;
use forwarding::driver::{Attempt, Driver, Environment, Transport};
use forwarding::masters::{Availabilities, Masters, Target};
use forwarding::pause::Pauses;
use forwarding::relay::Order;
use forwarding::remoting::{self, ATTEMPT_TIMEOUT, Relayed};
use forwarding::treatment::Treatment;
use futures_util::future::BoxFuture;
use node::remoting::{Client, ClientConnection};
use parking_lot::Mutex;
use proto::Millis;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct OtherSets {
    client: Client,
    masters: Arc<Masters>,
    environment: Environment,
    /// By name.
    followed: Mutex<BTreeMap<String, FollowedSet>>,
}

struct FollowedSet {
    driver: Arc<Driver<ToSet>>,
    /// As the last route has had them, the master first.
    replicas: Vec<String>,
}

impl OtherSets {
    pub fn new(client: Client, pauses: Arc<Pauses>, hold_ms: Millis) -> OtherSets {
        let masters = Masters::new(&client, hold_ms);
        let environment = Environment::new(masters.subscribe(), pauses, hold_ms);
        OtherSets { client, masters, environment, followed: Mutex::default() }
    }

    /// The answer is a refusal if no master has answered.
    pub async fn ask(&self, set: &BrokerSet, request: Frame) -> Frame {
        let treatment = Treatment::of(&request);
        self.driver(set).call(request.into(), treatment).await.unwrap_or_else(remoting::refusal)
    }

    fn driver(&self, set: &BrokerSet) -> Arc<Driver<ToSet>> {
        let mut all = self.followed.lock();
        if let Some(followed) = all.get(&set.name).filter(|followed| followed.replicas == set.replicas) {
            return followed.driver.clone();
        }
        self.masters.note(&set.name, set.replicas.iter().cloned().collect(), set.master.clone());
        let start = || {
            let transport = ToSet { client: self.client.clone(), set: set.name.clone() };
            Driver::start(transport, self.environment.clone())
        };
        let driver = all.remove(&set.name).map_or_else(start, |followed| followed.driver);
        all.insert(set.name.clone(), FollowedSet { driver: driver.clone(), replicas: set.replicas.clone() });
        driver
    }
}

struct ToSet {
    client: Client,
    set: String,
}

impl Transport for ToSet {
    type Request = Relayed;
    type Answer = Frame;
    type Link = Arc<ClientConnection>;

    fn set<'a>(&'a self, _: &'a Availabilities, _: Option<&'a str>) -> Option<&'a str> {
        Some(&self.set)
    }

    fn order(_: &Relayed) -> Order {
        Order::Any
    }

    async fn connect(&self, target: &Target) -> Result<Arc<ClientConnection>, String> {
        Ok(remoting::connect(&self.client, target, None).await?.connection)
    }

    async fn closed(link: &Arc<ClientConnection>) {
        link.closed().await;
    }

    fn send(&self, link: &Self::Link, request: &Relayed, age: Option<Millis>) -> BoxFuture<'static, Attempt<Frame>> {
        remoting::send(link, request.attempt(age), ATTEMPT_TIMEOUT)
    }
}
