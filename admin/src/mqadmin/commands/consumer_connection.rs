//! `consumerConnection`: the clients of a consumer group, and its subscriptions.

use crate::mqadmin::java_text::or_null;
use proto::body::ConsumerConnection;

pub fn text(connection: &ConsumerConnection) -> String {
    let mut out = format!("{:<36} {:<22} {:<10} {}\n", "#ClientId", "#ClientAddr", "#Language", "#Version");
    for client in &connection.connection_set {
        let version = version(client.version);
        out += &format!("{:<36} {:<22} {:<10} {version}\n", client.client_id, client.client_addr, client.language);
    }
    out += &format!("\nBelow is subscription:\n{:<20} {}\n", "#Topic", "#SubExpression");
    for (topic, subscription) in &connection.subscription_table {
        out += &format!("{topic:<20} {}\n", subscription.sub_string);
    }
    out + &format!(
        "\nConsumeType: {}\nMessageModel: {}\nConsumeFromWhere: {}\n",
        or_null(&connection.consume_type),
        or_null(&connection.message_model),
        or_null(&connection.consume_from_where)
    )
}

/// Returns the name of a version, as `MQVersion.getVersionDesc` does. `ordinal` is the version's place in a list. The
/// list has two entries for each patch, the snapshot first, ten patches for each minor version, and ten minor versions
/// for each major one.
pub fn version(ordinal: i32) -> String {
    /// The ordinal of V4_0_0_SNAPSHOT. Older versions are in no order.
    const FIRST: i32 = 212;
    /// From this ordinal on RocketMQ has no names.
    const END: i32 = 612;
    match ordinal {
        ..FIRST => format!("V3 ({ordinal})"),
        END.. => "HIGHER_VERSION".to_owned(),
        _ => {
            let index = ordinal - FIRST;
            let (major, minor, patch) = (4 + index / 200, index % 200 / 20, index % 20 / 2);
            let snapshot = if index % 2 == 0 { "_SNAPSHOT" } else { "" };
            format!("V{major}_{minor}_{patch}{snapshot}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use proto::body::{ClientConnectionInfo, SubscriptionData};

    #[test]
    fn a_group_is_shown_as_java_shows_it() {
        let client = ClientConnectionInfo {
            client_addr: "10.0.0.7:40312".into(),
            client_id: "10.0.0.7@1234#99".into(),
            language: "JAVA".into(),
            version: 513,
        };
        let orders = SubscriptionData { sub_string: "TagA || TagB".into(), ..Default::default() };
        let connection = ConsumerConnection {
            departed_filters: Default::default(),
            connection_set: vec![client],
            consume_from_where: Some("CONSUME_FROM_LAST_OFFSET".into()),
            consume_type: Some("CONSUME_PASSIVELY".into()),
            message_model: Some("CLUSTERING".into()),
            subscription_table: [("orders".to_owned(), orders)].into(),
        };
        expect![[r"
            #ClientId                            #ClientAddr            #Language  #Version
            10.0.0.7@1234#99                     10.0.0.7:40312         JAVA       V5_5_0

            Below is subscription:
            #Topic               #SubExpression
            orders               TagA || TagB

            ConsumeType: CONSUME_PASSIVELY
            MessageModel: CLUSTERING
            ConsumeFromWhere: CONSUME_FROM_LAST_OFFSET
        "]]
        .assert_eq(&text(&connection));
    }

    #[test]
    fn versions_have_rocketmqs_names() {
        // These names come from a JVM.
        for (ordinal, name) in [
            (212, "V4_0_0_SNAPSHOT"),
            (401, "V4_9_4"),
            (413, "V5_0_0"),
            (479, "V5_3_3"),
            (513, "V5_5_0"),
            (612, "HIGHER_VERSION"),
        ] {
            assert_eq!(version(ordinal), name);
        }
        assert_eq!(version(proto::VERSION), proto::VERSION_NAME);
    }
}
