//! Finds the changes of a topic or a group that cost messages or their order. A line that is left out of the file is
//! enough for each of them. Pure.

use proto::body::{SubscriptionGroupConfig, TopicConfig};

pub(super) fn of_topic(present: &TopicConfig, wanted: &TopicConfig) -> Vec<String> {
    let attribute = |topic: &TopicConfig, key: &str| topic.attributes.get(key).cloned();
    let becomes = |key, value: &str| [present, wanted].map(|topic| attribute(topic, key).as_deref() == Some(value));
    let hours = |topic| attribute(topic, "reserve.time")?.parse::<i64>().ok().filter(|hours| *hours >= 0);
    let retention = match (hours(present), hours(wanted)) {
        (Some(present), Some(wanted)) if wanted < present => Some(format!("{wanted} hours instead of {present}")),
        (Some(present), None) => Some(format!("fileReservedTime instead of {present} hours")),
        _ => None,
    };
    let losses = [
        retention.map(|time| format!("keeps its messages for {time}")),
        (becomes("expireUnread", "true") == [false, true]).then(|| "lets messages expire unread".to_owned()),
        (becomes("message.type", "FIFO") == [true, false]).then(|| "loses the order of its messages".to_owned()),
    ];
    losses.into_iter().flatten().map(|loss| format!("topic {} {loss}", present.topic_name)).collect()
}

pub(super) fn of_group(present: &SubscriptionGroupConfig, wanted: &SubscriptionGroupConfig) -> Option<String> {
    let loses_order = present.consume_message_orderly && !wanted.consume_message_orderly;
    loses_order.then(|| format!("group {} loses the order of its messages", present.group_name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_loss_is_named_and_no_gain_is() {
        let topic = |attributes: &[(&str, &str)]| TopicConfig {
            topic_name: "payments".into(),
            attributes: attributes.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            ..TopicConfig::default()
        };
        let (safe, lossy) =
            (topic(&[("reserve.time", "8760"), ("message.type", "FIFO")]), topic(&[("expireUnread", "true")]));
        expect_test::expect![[r#"
            topic payments keeps its messages for fileReservedTime instead of 8760 hours
            topic payments lets messages expire unread
            topic payments loses the order of its messages"#]]
        .assert_eq(&of_topic(&safe, &lossy).join("\n"));
        assert_eq!(of_topic(&lossy, &safe), [""; 0]);
        assert_eq!(of_topic(&topic(&[("reserve.time", "9")]), &topic(&[("reserve.time", "8")])).len(), 1);
    }
}
