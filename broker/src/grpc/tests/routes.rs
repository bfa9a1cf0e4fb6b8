//! Each SDK gets a route that it can use.

use super::*;

/// The name and the address of a route's first broker.
fn first_broker(mut queues: Vec<v2::MessageQueue>) -> String {
    let v2::Broker { name, endpoints, .. } = queues.remove(0).broker.unwrap();
    let v2::Address { host, port } = &endpoints.unwrap().addresses[0];
    format!("{name} {host}:{port}")
}

#[tokio::test]
async fn a_route_names_only_the_types_that_its_sdk_knows() {
    let (broker, _) = start(|_| {}).await;
    let types = async |version| {
        let queues = route(&connect_as(&broker, "JAVA", version).await, &broker.address).await;
        queues[0].accept_message_types.clone()
    };
    assert_eq!([types("5.0.7").await, types("5.2.2").await], [vec![1, 2, 3, 4], vec![1, 2, 3, 4, 5, 6]]);
    create_topic(&broker, "T", "+message.type=PRIORITY").await;
    assert_eq!([types("5.0.7").await, types("5.2.2").await], [vec![], vec![6]]);
    broker.stop().await;
}

#[tokio::test]
async fn a_client_stays_at_its_endpoint_unless_that_is_a_replica_and_it_can_use_the_others() {
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let (broker, _) = start(|config| config.grpc_server_port = port).await;
    let java = connect_as(&broker, "JAVA", "5.2.2").await;
    for endpoint in [broker.address.clone(), "balancer.example:443".to_owned(), format!("127.0.0.1:{port}")] {
        assert_eq!(first_broker(route(&java, &endpoint).await), format!("broker-a {endpoint}"));
    }
    broker.stop().await;
    // A list of replicas would have the address instead of this name.
    let (broker, _) = start(|config| config.broker_ip1 = Some("localhost".into())).await;
    for language in ["RUST", "PHP"] {
        let client = connect_as(&broker, language, "5.0.0").await;
        assert_eq!(first_broker(route(&client, &broker.address).await), format!("broker-a {}", broker.address));
    }
    broker.stop().await;
}

#[tokio::test]
async fn a_replica_has_a_name_of_its_own_and_keeps_its_host_name() {
    let mut names = Vec::new();
    for _ in 0..2 {
        let (broker, _) = start(|config| config.broker_ip1 = Some("localhost".into())).await;
        let first = first_broker(route(&connect_as(&broker, "CPP", "5.1.1").await, &broker.address).await);
        let (name, address) = first.split_once(' ').unwrap();
        assert!(name.starts_with("broker-a@") && address.starts_with("localhost:"), "{first}");
        names.push((name.to_owned(), broker));
    }
    assert_ne!(names[0].0, names[1].0);
}
