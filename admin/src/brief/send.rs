//! `baton send`.

use super::Common;
use crate::mqadmin::print;
use anyhow::{Context, ensure};
use client::{Message, Producer, ProducerOptions, SendResult, SendStatus};
use std::io::IsTerminal;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

#[derive(Debug, clap::Args)]
pub struct SendArgs {
    topic: String,
    /// Without it each line of the standard input is a message. They go to one queue, and so keep their order
    body: Option<String>,
    /// The tag by which consumers filter
    #[arg(long)]
    tag: Option<String>,
    /// A key by which the message can be found
    #[arg(long)]
    key: Option<String>,
    /// A property; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = property)]
    property: Vec<(String, String)>,
    #[command(flatten)]
    common: Common,
}

fn property(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or("want NAME=VALUE")
}

pub async fn send(args: SendArgs) -> anyhow::Result<()> {
    let (admin, cluster) = args.common.connect().await?;
    let client::AdminOptions { namesrv, broker_credentials: credentials, tls, .. } = admin.options().clone();
    ensure!(!cluster.broker_addr_table.is_empty(), "no broker is registered at {}: start one", namesrv.join(";"));
    let options = ProducerOptions {
        namesrv,
        credentials,
        signing: admin.options().broker_signing(),
        tls,
        ..ProducerOptions::default()
    };
    let (largest, producer) = (options.max_message_size as u64, Producer::start(options));
    if let Some(body) = &args.body {
        return args.report(&producer.send(&args.message(body.as_bytes())).await?);
    }
    if std::io::stdin().is_terminal() {
        eprintln!("Each line is a message. Ctrl-D ends.");
    }
    let (mut input, mut queue) = (BufReader::new(tokio::io::stdin()), None);
    for number in 1.. {
        // What is cut off here is still too long for the producer, which refuses it.
        let mut line = Vec::new();
        if (&mut input).take(largest + 8).read_until(b'\n', &mut line).await? == 0 {
            break;
        }
        let is_utf16 = number == 1 && matches!(line[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
        ensure!(!is_utf16, "the input is UTF-16: save it as UTF-8");
        let line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line);
        let message = args.message(line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line));
        let sent = match &queue {
            _ if message.body.is_empty() => continue,
            Some(queue) => producer.send_to(&message, queue).await,
            None => producer.send(&message).await,
        };
        let sent = sent.with_context(|| format!("line {number}"))?;
        args.report(&sent)?;
        queue = Some(sent.queue);
    }
    Ok(())
}

impl SendArgs {
    fn message(&self, body: &[u8]) -> Message {
        let message = Message { properties: self.property.clone(), ..Message::new(&self.topic, body.to_vec()) };
        let message = self.tag.iter().fold(message, |message, it| message.with_tags(it));
        self.key.iter().fold(message, |message, it| message.with_keys(it))
    }

    fn report(&self, sent: &SendResult) -> anyhow::Result<()> {
        let SendResult { status, msg_id: id, queue_offset: offset, queue, .. } = sent;
        ensure!(*status == SendStatus::SendOk, "{id} is stored, but not as safely as configured: {status:?}");
        let (topic, set, queue) = (&queue.topic, &queue.broker_name, queue.queue_id);
        let record =
            serde_json::json!({ "id": id, "topic": topic, "brokerName": set, "queue": queue, "offset": offset });
        print(&if self.common.json { format!("{record}\n") } else { format!("sent to {topic}, id {id}\n") })
    }
}
