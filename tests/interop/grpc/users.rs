//! The SDKs sign as users, whichever replica they call and whichever set has their queue.

use super::case::{Case, drivers, take};
use super::two_sets::TwoSets;
use crate::access_control::KEYS;
use baton_tests::ClusterSpec;
use baton_tests::cluster::CLUSTER_NAME;
use std::collections::BTreeSet;

#[test]
#[ignore = "long: make interop-long"]
fn every_sdk_may_do_only_what_its_user_may() {
    let drivers = drivers();
    let spec = ClusterSpec::one_controller().controller_key("controllerAccessKey=inner");
    let sets = TwoSets::start_with(spec.controller_key("controllerSecretKey=inner-secret"), &KEYS);
    let conf = sets.cluster.folder().join("conf");
    std::fs::create_dir(&conf).expect("a folder");
    std::fs::write(conf.join("tools.yml"), "accessKey: admin\nsecretKey: admin-secret\n").expect("a file");
    sets.site.run(&drivers, &[as_a_user]);
    sets.site.by_host_name().run(&drivers, &[as_a_user]);
}

fn as_a_user(case: &Case) {
    let Case { site, name, .. } = case;
    let foreign = format!("{name}-foreign");
    site.create_topic(name, "MIXED");
    site.create_topic(&foreign, "MIXED");
    site.mqadmin(&format!("createUser -c {CLUSTER_NAME} -u {name} -p own-secret"));
    site.mqadmin(&format!(
        "createAcl -c {CLUSTER_NAME} -s User:{name} -r Topic:{name},Group:{name} -a Pub,Sub -d Allow"
    ));
    let user = [("user", &**name), ("secret", "own-secret")];
    let (producer, consumer) = (case.client("producer", &user), case.client("simple", &user));
    // These groups have their queues in both sets.
    let groups: BTreeSet<_> = (0..12).map(|it| format!("customer-{it}")).collect();
    for group in &groups {
        producer.send(group, &[("group", group)]);
    }
    assert_eq!(groups.iter().map(|_| take(&consumer).body).collect::<BTreeSet<_>>(), groups);
    producer.send("good", &[("transaction", "open")]);
    assert_eq!(take(&consumer).body, "good");

    let refusal = producer.call("send", &[("topic", &foreign), ("body", "one")]).expect_err("a foreign topic");
    // Python's SDK only logs why it has got no route.
    assert!(refusal.contains("no permission") || refusal.contains("failed to fetch topic"), "{refusal}");
    let impostor = case.try_client("producer", &[("user", name), ("secret", "wrong")]);
    impostor.and_then(|it| it.call("send", &[("body", "one")])).expect_err("a wrong secret");
}
