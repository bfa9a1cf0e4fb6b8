//! Lets a test steer RocketMQ's Rust SDK. tests/src/sdk/driver.rs describes the commands.

use rocketmq::conf::{ClientOption, LoggingFormat, ProducerOption, SimpleConsumerOption};
use rocketmq::model::common::{FilterExpression, FilterType};
use rocketmq::model::message::{MessageBuilder, MessageView};
use rocketmq::model::transaction::{Transaction, TransactionResolution};
use rocketmq::{Producer, SimpleConsumer};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// By the client's id.
static PRODUCERS: Mutex<BTreeMap<String, Arc<Producer>>> = Mutex::new(BTreeMap::new());
static CONSUMERS: Mutex<BTreeMap<String, Arc<Consumer>>> = Mutex::new(BTreeMap::new());

struct Consumer {
    sdk: SimpleConsumer,
    filter: FilterExpression,
    /// By their bodies.
    received: Mutex<HashMap<String, MessageView>>,
}

struct Command(HashMap<String, String>);

fn main() -> Outcome {
    // The SDK logs there, if not to the output that the test reads.
    std::fs::create_dir("logs")?;
    let runtime = tokio::runtime::Runtime::new()?;
    for line in std::io::stdin().lines() {
        let command = Command::parse(&line?);
        let runtime = runtime.handle().clone();
        std::thread::spawn(move || match runtime.block_on(command.run()) {
            Ok(()) => println!("{}\tok\t", command.get("id")),
            Err(error) => println!("{}\terror\t{:?}", command.get("id"), error.to_string()),
        });
    }
    std::process::exit(0)
}

impl Command {
    fn parse(line: &str) -> Command {
        let fields = line.split('\t').filter_map(|field| field.split_once('='));
        Command(fields.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    fn get(&self, key: &str) -> &str {
        &self.0[key]
    }

    fn optional(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    async fn run(&self) -> Outcome {
        match self.get("do") {
            "producer" => self.start_producer().await,
            "simple" => self.start_consumer().await,
            "send" => self.send().await,
            "receive" => self.receive().await,
            "ack" => self.acknowledge().await,
            other => Err(format!("the SDK has no {other}").into()),
        }
    }

    fn client_option(&self) -> ClientOption {
        let mut option = ClientOption::default();
        option.set_access_url(self.get("endpoints"));
        option.set_long_polling_timeout(Duration::from_secs(1));
        if let Some(user) = self.optional("user") {
            option.set_access_key(user);
            option.set_secret_key(self.get("secret"));
        }
        option
    }

    async fn start_producer(&self) -> Outcome {
        let mut option = ProducerOption::default();
        option.set_topics(vec![self.get("topic")]);
        option.set_logging_format(LoggingFormat::Json);
        let client = self.get("client").to_owned();
        let check = move |_, message| match report(&client, &message).starts_with("good") {
            true => TransactionResolution::COMMIT,
            false => TransactionResolution::ROLLBACK,
        };
        let mut producer = Producer::new_transaction_producer(option, self.client_option(), Box::new(check))?;
        producer.start().await?;
        PRODUCERS.lock()?.insert(self.get("client").to_owned(), Arc::new(producer));
        Ok(())
    }

    async fn start_consumer(&self) -> Outcome {
        let mut option = SimpleConsumerOption::default();
        option.set_consumer_group(self.get("group"));
        option.set_topics(vec![self.get("topic")]);
        option.set_logging_format(LoggingFormat::Json);
        let mut sdk = SimpleConsumer::new(option, self.client_option())?;
        sdk.start().await?;
        let filter = match self.optional("sql") {
            Some(sql) => FilterExpression::new(FilterType::Sql, sql),
            None => FilterExpression::new(FilterType::Tag, self.optional("tag").unwrap_or("*")),
        };
        let consumer = Consumer { sdk, filter, received: Mutex::default() };
        CONSUMERS.lock()?.insert(self.get("client").to_owned(), Arc::new(consumer));
        Ok(())
    }

    fn message(&self) -> Outcome<MessageBuilder> {
        let mut message = MessageBuilder::builder().set_topic(self.get("topic")).set_body(self.get("body").into());
        for (key, value) in &self.0 {
            message = match key.as_str() {
                "tag" => message.set_tag(value),
                "key" => message.set_keys(vec![value]),
                "color" => message.set_properties(HashMap::from([(key, value)])),
                "group" => message.set_message_group(value),
                "due" => message.set_delivery_timestamp(value.parse()?),
                "transaction" => message.enable_transaction(),
                _ => message,
            };
        }
        Ok(message)
    }

    async fn send(&self) -> Outcome {
        let producer = PRODUCERS.lock()?[self.get("client")].clone();
        let message = self.message()?.build()?;
        match self.optional("transaction") {
            None => _ = producer.send(message).await?,
            Some("commit") => producer.send_transaction_message(message).await?.commit().await?,
            Some("rollback") => producer.send_transaction_message(message).await?.rollback().await?,
            Some(_) => _ = producer.send_transaction_message(message).await?,
        }
        Ok(())
    }

    async fn receive(&self) -> Outcome {
        let consumer = CONSUMERS.lock()?[self.get("client")].clone();
        let invisible = Duration::from_secs(self.get("invisible").parse()?);
        for message in consumer.sdk.receive_with(self.get("topic"), &consumer.filter, 1, invisible).await? {
            let body = report(self.get("client"), &message);
            consumer.received.lock().expect("no thread panics").insert(body, message);
        }
        Ok(())
    }

    async fn acknowledge(&self) -> Outcome {
        let consumer = CONSUMERS.lock()?[self.get("client")].clone();
        let message = consumer.received.lock().expect("no thread panics").remove(self.get("body"));
        Ok(consumer.sdk.ack(&message.ok_or("no such message")?).await?)
    }
}

/// Returns the body.
fn report(client: &str, message: &MessageView) -> String {
    let body = String::from_utf8_lossy(message.body()).into_owned();
    let attempt = message.delivery_attempt();
    let tag = message.tag().unwrap_or_default();
    let keys = message.keys().join(" ");
    let color = message.properties().get("color").map_or("", String::as_str);
    println!("{client}\t{body}\t{attempt}\t{tag}\t{keys}\t{color}");
    body
}
