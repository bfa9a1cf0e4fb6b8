//! Which requests a registration becomes.

use super::*;

fn topics(count: usize, change: impl Fn(&mut TopicConfig)) -> Topics {
    let topic = |n: usize| {
        let mut config = TopicConfig { topic_name: format!("topic-{n:05}"), ..TopicConfig::default() };
        change(&mut config);
        (config.topic_name.clone(), config)
    };
    (0..count).map(topic).collect()
}

fn of(topics: &Topics, largest: usize) -> Requests {
    let version = DataVersion { state_version: 3, timestamp: 1_000, counter: 7 };
    requests(&RegisterBrokerRequest::default(), version, topics.clone(), largest)
}

#[test]
fn a_usual_registration_is_one_plain_request() {
    let topics = topics(3, |_| {});
    let it = of(&topics, LARGEST);
    let [command] = &it.commands[..] else { panic!("{}", it.commands.len()) };
    assert_eq!((&command.ext["compressed"], command.body.len()), ("false", it.size));
    let body: RegisterBrokerBody = proto::json::from_slice(&command.body).unwrap();
    assert_eq!(body.topic_config_serialize_wrapper.topic_config_table, topics);
}

#[test]
fn a_large_one_is_compressed_unless_that_loses_something() {
    let it = of(&topics(1_000, |_| {}), 50_000);
    assert_eq!((it.commands.len(), &it.commands[0].ext["compressed"]), (1, "true"));
    assert!(it.commands[0].body.len() <= 50_000 && it.size > 50_000);
    let with_flags = of(&topics(1_000, |it| it.topic_sys_flag = 1), 50_000);
    assert!(with_flags.commands.len() > 1);
}

#[test]
fn what_is_still_too_large_goes_in_parts_with_versions_of_their_own() {
    let topics = topics(1_001, |it| it.order = true);
    let it = of(&topics, 20_000);
    let wrapper = |it: &Frame| {
        assert!(it.body.len() <= 20_000 && it.ext.contains_key(PART_OF_REGISTRATION), "{}", it.body.len());
        proto::json::from_slice::<RegisterBrokerBody>(&it.body).unwrap().topic_config_serialize_wrapper
    };
    let parts: Vec<_> = it.commands.iter().map(wrapper).collect();
    let versions: Vec<_> = parts.iter().map(|it| it.data_version.timestamp).collect();
    assert!(versions.is_sorted_by(|a, b| a < b) && versions.last() == Some(&1_000), "{versions:?}");
    assert!(parts.iter().all(|it| it.data_version.state_version == 3));
    assert!(parts[..parts.len() - 1].iter().all(|it| it.topic_config_table.len() >= 2));
    let all: Topics = parts.into_iter().flat_map(|it| it.topic_config_table).collect();
    assert_eq!(all, topics);
}
