//! `consumeMessage`: prints messages of a topic's queues, oldest first, without touching any consumer's progress.

use super::queue_reader::{Pulled, QueueReader, text_of_message, text_of_queue};
use super::topic_route::readable_queues;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt, refused};
use crate::mqadmin::{Context, note, print};
use anyhow::ensure;
use client::{Admin, MessageQueue, Subscription};
use proto::body::TopicRouteData;
use proto::code::request;
use std::ops::Range;

/// How many messages are shown without `-c`.
const DEFAULT_COUNT: i64 = 128;

pub(super) const CONSUME: Command = Command {
    name: "consumeMessage",
    about: "Consume message.",
    options: &[
        Opt::value("t", "topic", "Topic name").required(),
        Opt::value("b", "brokerName", "Broker name"),
        Opt::value("i", "queueId", "Queue Id"),
        Opt::value("o", "offset", "Queue offset"),
        Opt::value("g", "consumerGroup", "Consumer group name"),
        Opt::value("s", "beginTimestamp ", "Begin timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"),
        Opt::value("e", "endTimestamp ", "End timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"),
        Opt::value("c", "MessageNumber", "Number of message to be consumed"),
    ],
    action: Action::of(
        &[request::GET_MIN_OFFSET, request::GET_MAX_OFFSET, request::SEARCH_OFFSET_BY_TIMESTAMP, request::PULL_MESSAGE],
        &consume,
    ),
};

/// The options.
struct Wanted<'a> {
    count: i64,
    queue: Option<MessageQueue>,
    /// The offset to begin with. It needs `queue`.
    offset: i64,
    /// When the first and the last message were stored.
    times: [Option<i64>; 2],
    subscription: Subscription<'a>,
}

impl Wanted<'_> {
    fn of(given: &Given, now: i64) -> anyhow::Result<Wanted<'_>> {
        let count = given.parse("c", "a number of messages")?.unwrap_or(DEFAULT_COUNT);
        ensure!(count > 0, refused("Please input a positive messageNumber!"));
        ensure!(given.has("b") || !given.has("i"), refused("Please set the brokerName before queueId!"));
        ensure!(given.has("i") || !given.has("o"), refused("Please set queueId before offset!"));
        let times = [given.time("s")?, given.time("e")?];
        ensure!(times[0] <= Some(now), refused("Please set the beginTimestamp before now!"));
        ensure!(times[1] <= Some(now), refused("Please set the endTimestamp before now!"));
        ensure!(
            times[1].is_none() || times[0] <= times[1],
            refused("Please make sure that the beginTimestamp is less than or equal to the endTimestamp")
        );
        let queue = given.has("i").then(|| super::named_queue(given, "b")).transpose()?;
        let offset = given.parse("o", "an offset")?.unwrap_or(0);
        let tools = Subscription::default();
        let subscription = Subscription { group: given.get("g").unwrap_or(tools.group), ..tools };
        Ok(Wanted { count, queue, offset, times, subscription })
    }
}

async fn consume(context: &Context, given: &Given) -> anyhow::Result<()> {
    let wanted = Wanted::of(given, node::clock::wall_ms())?;
    let (admin, topic, set) = (&context.admin, given.required("t"), given.get("b"));
    let route = admin.topic_route(topic).await?;
    if let Some(queue) = wanted.queue.clone() {
        return one(admin, &route, queue, &wanted).await;
    }
    let mut queues = readable_queues(&route, topic);
    queues.retain(|it| set.is_none_or(|set| it.broker_name == set));
    let place = set.map(|it| format!(" on broker set {it}")).unwrap_or_default();
    ensure!(!queues.is_empty(), "topic {topic} has no readable queue{place}");
    let mut left = wanted.count;
    for queue in queues {
        if left <= 0 {
            break;
        }
        let reader = QueueReader::open(admin, &route, queue, wanted.subscription).await?;
        let Range { start: from, end: to } = reader.between(wanted.times).await?;
        let (span, notice) = cut_to_count(Span { from, to }, reader.max, reader.queue.queue_id, &mut left);
        print(&notice)?;
        read(&reader, span).await?;
    }
    if left <= 0 && !given.has("c") {
        note(&format!("consumeMessage stops at {DEFAULT_COUNT} messages: -c raises that, and printMsg prints all"));
    }
    Ok(())
}

async fn one(admin: &Admin, route: &TopicRouteData, queue: MessageQueue, wanted: &Wanted<'_>) -> anyhow::Result<()> {
    let reader = QueueReader::open(admin, route, queue, wanted.subscription).await?;
    let Range { start: from, end: to } = reader.between(wanted.times).await?;
    let offset = wanted.offset;
    ensure!(offset <= to, "{} no matched msg, offset={offset}", text_of_queue(&reader.queue));
    let mut span = Span { from: from.max(offset), to };
    if span.to - span.from > wanted.count {
        print(&format!("The oldler {} message will be provided\n", wanted.count))?;
        span.to = span.from + wanted.count - 1;
    }
    read(&reader, span).await
}

async fn read(reader: &QueueReader<'_>, span: Span) -> anyhow::Result<()> {
    let show = |pulled: Pulled| match pulled {
        Pulled::Messages { messages, max } => {
            let texts: String = messages.iter().map(|it| text_of_message(it, reader.min, max, None)).collect();
            print(&format!("Consume ok\n{texts}"))
        }
        Pulled::Notice(text) => print(&text),
    };
    reader.read(span.from..span.to + 1, show).await
}

/// The offsets to read. As in RocketMQ, both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    from: i64,
    to: i64,
}

/// Returns which offsets of one queue to read if `left` messages may still be shown, and a text to print before them.
/// `max` is the end of the queue. An empty queue does not lower `left`.
fn cut_to_count(span: Span, max: i64, queue_id: i32, left: &mut i64) -> (Span, String) {
    let count = (span.to + 1).min(max) - span.from;
    if count > *left {
        let notice = format!("The older {left} message of the {queue_id} queue will be provided\n");
        let to = span.from + *left - 1;
        *left = 0;
        return (Span { to, ..span }, notice);
    }
    *left -= count.max(0);
    (span, String::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqadmin::options::parse;
    use expect_test::expect;

    #[test]
    fn options_that_do_not_fit_together_are_refused() {
        let error = |line: &str| {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let given = parse(CONSUME.options, &args).expect("known options");
            Wanted::of(&given, 1_700_000_000_000).err().map(|it| it.to_string()).unwrap_or_default()
        };
        assert_eq!(error("-t T -b b -i 1 -o 7 -s 1 -e 1700000000000 -c 1"), "");
        assert_eq!(error("-t T -c 0"), "Please input a positive messageNumber!");
        assert_eq!(error("-t T -i 1"), "Please set the brokerName before queueId!");
        assert_eq!(error("-t T -b b -o 1"), "Please set queueId before offset!");
        assert_eq!(error("-t T -s 1700000000001"), "Please set the beginTimestamp before now!");
        assert!(error("-t T -e soon").starts_with("option -e is `soon`: want `now`, a time ago such as -1h"));
        assert!(error("-t T -s 1 -e 0").starts_with("Please make sure that the beginTimestamp is less"));
    }

    #[test]
    fn the_count_is_spread_over_queues() {
        let mut left = 10;
        let span = |from, to| Span { from, to };
        assert_eq!(cut_to_count(span(0, 4), 4, 0, &mut left), (span(0, 4), String::new()));
        assert_eq!(left, 6);
        assert_eq!(cut_to_count(span(7, 7), 7, 1, &mut left), (span(7, 7), String::new()));
        assert_eq!(left, 6, "an empty queue");
        // With an end time, the last offset is that of an existing message.
        assert_eq!(cut_to_count(span(0, 0), 9, 2, &mut left), (span(0, 0), String::new()));
        assert_eq!(left, 5);
        let (cut, notice) = cut_to_count(span(100, 200), 200, 3, &mut left);
        assert_eq!((cut, left), (span(100, 104), 0));
        expect!["The older 5 message of the 3 queue will be provided\n"].assert_eq(&notice);
    }
}
