//! The recipes in docs/SECURITY.md make the SDKs refuse a server with a certificate of a foreign authority.

use baton_tests::sdk::{Driver, Language, Sdk};
use baton_tests::{Cluster, ClusterSpec};
use node::tls::{Authority, certificate_pem};
use std::path::Path;

/// Its broker has a certificate of a new authority, which is written to `NAME.pem` in `folder`.
fn with_own_authority(folder: &Path, name: &str) -> Cluster {
    let (authority, with_key) = (Authority::generate().expect("an authority"), folder.join(format!("{name}.key")));
    std::fs::write(&with_key, authority.pem()).expect("written");
    std::fs::write(with_key.with_extension("pem"), certificate_pem(&authority.certificate)).expect("written");
    let spec = ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() }
        .broker_key(&format!("tls.server.authorityPath={}", with_key.display()))
        .broker_key("tls.server.names=localhost;127.0.0.1");
    let cluster = Cluster::start(spec);
    cluster.create_topic("orders", 1);
    cluster
}

#[test]
fn the_manuals_recipes_refuse_a_server_of_a_foreign_authority() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let [own, foreign] = ["own", "foreign"].map(|name| with_own_authority(folder.path(), name));
    // Node.js verifies only names.
    let [own_address, foreign_address] =
        [&own, &foreign].map(|cluster| cluster.brokers[0].address.replace("127.0.0.1", "localhost"));
    let verify = |sdk: Sdk| {
        let driver = Driver::start_trusting(sdk, &folder.path().join("own.pem"));
        let send = |address| {
            driver.client("producer", address, "orders", &[("tls", "true")])?.call("send", &[("body", "tea")])
        };
        send(&own_address).unwrap_or_else(|why| panic!("{:?}: {why}", sdk.language));
        assert!(send(&foreign_address).is_err(), "{:?} has sent to the foreign server", sdk.language);
    };
    // Java's SDK accepts any certificate, as the manual says.
    std::thread::scope(|scope| {
        for language in [Language::Go, Language::Python, Language::Node] {
            scope.spawn(move || Sdk::find(language).map(verify));
        }
    });
}

#[test]
fn the_go_driver_has_the_manuals_recipe() {
    let (_, recipe) = include_str!("../../../docs/SECURITY.md").split_once("```go\n").expect("a recipe");
    let (recipe, _) = recipe.split_once("```").expect("its end");
    let words = |code: &str| code.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words(include_str!("drivers/driver.go")).contains(&words(recipe)));
}
