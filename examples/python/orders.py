"""Sends a message, receives it and acknowledges it. Only `baton dev` creates the topic `orders` by itself.

pip install -r requirements.txt
python orders.py 127.0.0.1:10911
"""

import sys
from contextlib import ExitStack

from rocketmq import ClientConfiguration, Credentials, FilterExpression, Message, Producer, SimpleConsumer


def main(endpoints: str) -> None:
    config = ClientConfiguration(endpoints, Credentials())
    producer = Producer(config, ["orders"])
    consumer = SimpleConsumer(config, "billing-python", {"orders": FilterExpression("python")}, await_duration=5)
    with ExitStack() as running:
        for client in (producer, consumer):
            client.startup()
            running.callback(client.shutdown)

        order = Message()
        order.topic, order.tag, order.body = "orders", "python", b"one tea"
        print("sent", producer.send(order).message_id)

        messages: list[Message] = []
        while not messages:
            # A message comes again unless it is acknowledged within 30 s.
            messages = consumer.receive(16, 30)
        for message in messages:
            print("received", message.body.decode())
            consumer.ack(message)


if __name__ == "__main__":
    main(sys.argv[1])
