//! Groups that have to receive each acknowledged message, while their topics come and go. The demo has the same ledger.

use admin::mqbench::ledger::{Ledger, Report, Setup};
use baton_tests::cluster::{BROKER_SET, Cluster};
use baton_tests::proxy::Mqproxy;
use tokio::runtime::{Builder, Runtime};

pub struct Groups {
    ledger: Ledger,
    runtime: Runtime,
}

impl Groups {
    pub fn start(cluster: &Cluster, proxy: &Mqproxy) -> Groups {
        let setup = Setup {
            namesrv: cluster.nameserver().to_owned(),
            broker_set: BROKER_SET.to_owned(),
            proxy_remoting: proxy.remoting.clone(),
            proxy_grpc: proxy.grpc.clone(),
            invisible_ms: 2_000,
        };
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        Groups { ledger: runtime.block_on(async { Ledger::start(setup) }), runtime }
    }

    pub fn finish(self) -> Report {
        self.runtime.block_on(self.ledger.finish())
    }
}
