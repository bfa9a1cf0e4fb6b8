"""Lets a test steer RocketMQ's Python SDK. tests/src/sdk/driver.rs describes the commands."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import rocketmq as rmq
from rocketmq.grpc_protocol import FilterType
from rocketmq.v5.client import Client

Command = dict[str, str]

clients: dict[str, Client] = {}
received: dict[tuple[str, str], rmq.Message] = {}


class Callbacks(rmq.MessageListener, rmq.TransactionChecker):
    def __init__(self, client: str) -> None:
        self.client = client

    def check(self, message: rmq.Message) -> rmq.TransactionResolution:
        is_good = report(self.client, message).startswith("good")
        return rmq.TransactionResolution.COMMIT if is_good else rmq.TransactionResolution.ROLLBACK

    def consume(self, message: rmq.Message) -> rmq.ConsumeResult:
        body = report(self.client, message)
        if body == "slow":
            time.sleep(10)
        return rmq.ConsumeResult.FAILURE if body == "bad" else rmq.ConsumeResult.SUCCESS


def answer(command: Command) -> None:
    try:
        say(command["id"], "ok", run(command))
    except Exception as error:
        say(command["id"], "error", repr(str(error)))


def run(command: Command) -> str:
    name = command["client"]
    match command["do"]:
        case "send":
            return send(clients[name], command)
        case "recall":
            clients[name].recall_message(command["topic"], command["handle"])
        case "receive":
            for message in clients[name].receive(1, int(command["invisible"])) or []:
                received[name, report(name, message)] = message
        case "ack":
            clients[name].ack(received[name, command["body"]])
        case "change":
            clients[name].change_invisible_duration(received[name, command["body"]], int(command["invisible"]))
        case "close":
            clients[name].shutdown()
        case _:
            clients[name] = create(command)
            clients[name].startup()
            if "lite" in command:
                # A simple consumer starts without the server's settings, and until they come its quota is 0.
                clients[name]._init_settings_event.wait()
                clients[name].subscribe_lite(command["lite"])
    return ""


def create(command: Command) -> Client:
    config = rmq.ClientConfiguration(command["endpoints"], rmq.Credentials(command.get("user"), command.get("secret")))
    topic, group, callbacks = command["topic"], command.get("group"), Callbacks(command["client"])
    kind = FilterType.SQL if "sql" in command else FilterType.TAG
    topics = {topic: rmq.FilterExpression(command.get("sql") or command.get("tag", "*"), kind)}
    match command["do"]:
        case "producer":
            return rmq.Producer(config, [topic], callbacks, tls_enable="tls" in command)
        case "simple":
            return rmq.SimpleConsumer(config, group, topics, await_duration=1)
        case "push":
            return rmq.PushConsumer(config, group, callbacks, topics)
        case "lite-simple":
            return rmq.LiteSimpleConsumer(topic, config, group, await_duration=1)
        case "lite-push":
            return rmq.LitePushConsumer(config, group, topic, callbacks)
    raise ValueError(command["do"])


def send(producer: rmq.Producer, command: Command) -> str:
    message = rmq.Message()
    message.topic, message.body = command["topic"], command["body"].encode()
    for key, attribute in {"tag": "tag", "key": "keys", "group": "message_group", "lite": "lite_topic"}.items():
        if key in command:
            setattr(message, attribute, command[key])
    for key, attribute in {"priority": "priority", "due": "delivery_timestamp"}.items():
        if key in command:
            setattr(message, attribute, int(command[key]))
    if "color" in command:
        message.add_property("color", command["color"])
    if "transaction" not in command:
        return producer.send(message).recall_handle or ""
    transaction = producer.begin_transaction()
    producer.send(message, transaction)
    if command["transaction"] != "open":
        getattr(transaction, command["transaction"])()
    return ""


def report(client: str, message: rmq.Message) -> str:
    body: str = message.body.decode()
    labels = message.tag or "", " ".join(message.keys), message.properties.get("color", "")
    say(client, body, str(message.delivery_attempt or 0), *labels)
    return body


def say(*words: str) -> None:
    """Writes the line at once, so that those of two threads do not mix."""
    os.write(sys.stdout.fileno(), ("\t".join(words) + "\n").encode())


if __name__ == "__main__":
    threads = ThreadPoolExecutor(max_workers=64)
    for line in sys.stdin:
        threads.submit(answer, dict(field.split("=", 1) for field in line.rstrip("\n").split("\t")))
    os._exit(0)
