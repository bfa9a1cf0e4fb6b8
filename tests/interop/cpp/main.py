"""An application as users of RocketMQ's C++ client write it, through its Python package, every setting at its default.

Arguments: nameservers separated by semicolons, topic, case. Each case is a feature.

A case does everything twice. In between it says HALF and waits for a line on the standard input, so that the test can
kill the master. It says DONE when everything came that had to come, and WRONG if not.
"""
import os
import sys
import threading
import time
from pathlib import Path

from rocketmq.client import Message, Producer, PullConsumer, PushConsumer, RecvMessage, SendStatus
from rocketmq.ffi import MessageModel

# Seconds. The client looks for a new master every 30 s.
TIMEOUT = 150
# How many messages of each kind a case sends in each half.
COUNT = 10
QUEUES = 2

# What a listener answers.
SUCCESS, LATER = 0, 1

NAMESERVERS, TOPIC, CASE = sys.argv[1:4]
GROUP = "cpp-group-" + TOPIC


def check(holds, what):
    if not holds:
        print("WRONG", what, flush=True)
        # The client's own threads would keep the program alive.
        os._exit(1)


def halves():
    """Returns the numbers of the halves, and waits between them."""
    yield 0
    print("HALF", flush=True)
    check(sys.stdin.readline(), "the test says when to go on")
    yield 1


def message(text, tag=None, delay_level=None):
    made = Message(TOPIC)
    made.set_body(text)
    made.set_keys(text.replace(" ", "-"))
    if tag:
        made.set_tags(tag)
    if delay_level:
        made.set_delay_time_level(delay_level)
    return made


def new_producer(*credentials):
    made = Producer("cpp-" + TOPIC)
    made.set_namesrv_addr(NAMESERVERS)
    if credentials:
        made.set_session_credentials(*credentials)
    made.start()
    return made


def acknowledged(what, attempt):
    """The application's own retry: what failed is tried again until it is acknowledged."""
    end = time.monotonic() + TIMEOUT
    why = None
    while time.monotonic() < end:
        try:
            result = attempt()
            if result.status == SendStatus.OK:
                return
            why = result
        except Exception as error:
            why = error
        time.sleep(0.05)
    check(False, f"{what} is acknowledged: {why!r}")


class Inbox:
    """What a consumer has received, in this order. Messages may come twice after a failover."""

    def __init__(self):
        self.lock = threading.Lock()
        self.came = {}

    def add(self, received):
        with self.lock:
            self.came.setdefault(received.body.decode(), received.queue_id)

    def all(self):
        with self.lock:
            return list(self.came)

    def wait(self, wanted):
        """Waits until exactly these messages have come."""
        end = time.monotonic() + TIMEOUT
        while len(self.all()) < len(wanted):
            check(time.monotonic() < end, f"want {sorted(wanted)}, there is {sorted(self.all())}")
            time.sleep(0.05)
        # What should not come would have come by now.
        time.sleep(1)
        check(sorted(self.all()) == sorted(wanted), f"want {sorted(wanted)}, there is {sorted(self.all())}")


# The client may abort the program when Python drops a consumer.
consumers = []


def consume(listen, expression="*", name="", **options):
    consumer = PushConsumer(GROUP, **options)
    consumer.set_namesrv_addr(NAMESERVERS)
    consumer.set_instance_name(TOPIC + name)
    consumer.subscribe(TOPIC, listen, expression)
    # The package answers an undefined status if the listener raises an exception.
    consumer._register_callback(lambda _, handle: LATER if listen(RecvMessage(handle)) == LATER else SUCCESS)
    consumer.start()
    consumers.append(consumer)


def send_in_halves(send, endings=("",)):
    """Sends in two halves, and consumes it all. A batch has a message for each of the endings."""
    inbox = Inbox()
    consume(inbox.add)
    wanted = []
    for half in halves():
        for i in range(COUNT):
            text = f"half {half}, {i}"
            wanted += [text + ending for ending in endings]
            send(text)
        inbox.wait(wanted)


def sync():
    producer = new_producer()
    send_in_halves(lambda text: acknowledged(text, lambda: producer.send_sync(message(text))))


def asynchronous():
    producer = new_producer()

    def attempt(text):
        answers = []
        answered = threading.Event()

        def answer(it):
            answers.append(it)
            answered.set()

        producer.send_async(message(text), answer, answer)
        check(answered.wait(TIMEOUT), f"the client calls back for {text}")
        if isinstance(answers[0], Exception):
            raise answers[0]
        return answers[0]

    send_in_halves(lambda text: acknowledged(text, lambda: attempt(text)))


def one_way():
    """Nobody is told whether a one-way message is stored, so the application sends until it has arrived."""
    producer = new_producer()
    inbox = Inbox()
    consume(inbox.add)
    wanted = []
    for half in halves():
        wanted += [f"half {half}, {i}" for i in range(COUNT)]
        end = time.monotonic() + TIMEOUT
        while missing := set(wanted) - set(inbox.all()):
            check(time.monotonic() < end, f"these have not come: {sorted(missing)}")
            for text in missing:
                producer.send_oneway(message(text))
            time.sleep(0.5)


def batch():
    producer = new_producer()
    endings = (" first", " second")
    send_in_halves(
        lambda text: acknowledged(text, lambda: producer.send_batch([message(text + it) for it in endings])), endings)


def ordered():
    """Messages of one key are consumed in the order in which they were sent. Only when the master dies, the client
    may choose another queue."""
    producer = new_producer()
    inbox = Inbox()
    consume(inbox.add, orderly=True)
    wanted = []
    for half in halves():
        for i in range(COUNT):
            for key in range(3):
                text = f"{key} {half}{i:02}"
                wanted.append(text)
                acknowledged(text, lambda: producer.send_orderly(message(text), key))
        inbox.wait(wanted)
    last = {}
    for text, queue in inbox.came.items():
        key = text.split()[0], queue
        check(last.get(key, "") < text, f"{text} comes after {last.get(key)}")
        last[key] = text


def tag():
    producer = new_producer()
    inbox = Inbox()
    consume(inbox.add, "TagA || TagC")
    wanted = []
    for half in halves():
        for i in range(COUNT):
            for it in ("TagA", "TagB", "TagC"):
                text = f"{it} {half}, {i}"
                if it != "TagB":
                    wanted.append(text)
                acknowledged(text, lambda: producer.send_sync(message(text, tag=it)))
        inbox.wait(wanted)


def delay():
    """The messages of the first half are due in the second one."""
    producer = new_producer()
    inbox = Inbox()
    consume(inbox.add)
    wanted = []
    half = halves()
    next(half)
    for i in range(COUNT):
        for text, level in ((f"soon {i}", 1), (f"late {i}", 3)):
            wanted.append(text)
            acknowledged(text, lambda: producer.send_sync(message(text, delay_level=level)))
    next(half)
    inbox.wait(wanted)


def unanswered_send_backs():
    """Counts the failed messages that the client has dropped without an answer of the broker. It does not even ask if
    another of its threads holds the table of connections. Only its log tells."""
    logs = Path.home().glob(f"logs/rocketmq-cpp/{os.getpid()}_*")
    lines = (line for log in logs for line in log.read_bytes().splitlines())
    return sum(b"response is null" in line and b"[sendMessageBack" in line for line in lines)


def retry():
    """What fails once comes again. The application sends anew only after the client has dropped a message."""
    producer = new_producer()
    inbox = Inbox()

    def listen(received):
        if received.reconsume_times == 0:
            return LATER
        inbox.add(received)

    consume(listen)
    wanted = []
    for half in halves():
        wanted += [f"again {half}, {i}" for i in range(COUNT)]
        end = time.monotonic() + TIMEOUT
        dropped_before = None
        while missing := sorted(set(wanted) - set(inbox.all())):
            check(time.monotonic() < end, f"these have not come again: {missing}")
            if (dropped := unanswered_send_backs()) != dropped_before:
                dropped_before = dropped
                for text in missing:
                    acknowledged(text, lambda: producer.send_sync(message(text)))
            time.sleep(0.5)
        inbox.wait(wanted)


def broadcast():
    """Each consumer of the group gets every message."""
    producer = new_producer()
    inboxes = [Inbox(), Inbox()]
    for i, inbox in enumerate(inboxes):
        consume(inbox.add, name=f"-{i}", message_model=MessageModel.BROADCASTING)
    wanted = []
    # A new consumer of this kind begins with the messages that are sent from now on.
    for queue in range(QUEUES):
        while not all(queue in inbox.came.values() for inbox in inboxes):
            wanted.append(f"ready {queue}, {len(wanted)}")
            acknowledged(wanted[-1], lambda: producer.send_orderly(message(wanted[-1]), queue))
            time.sleep(0.5)
    sent = []
    for half in halves():
        for i in range(COUNT):
            sent.append(f"half {half}, {i}")
            acknowledged(sent[-1], lambda: producer.send_sync(message(sent[-1])))
        for inbox in inboxes:
            inbox.wait(sent + [it for it in inbox.all() if it in wanted])


def pull():
    producer = new_producer()
    consumer = PullConsumer(GROUP)
    consumer.set_namesrv_addr(NAMESERVERS)
    consumer.start()
    inbox = Inbox()
    wanted = []
    for half in halves():
        for i in range(COUNT):
            wanted.append(f"half {half}, {i}")
            acknowledged(wanted[-1], lambda: producer.send_sync(message(wanted[-1])))
        end = time.monotonic() + TIMEOUT
        while len(inbox.all()) < len(wanted) and time.monotonic() < end:
            for received in consumer.pull(TOPIC):
                inbox.add(received)
        inbox.wait(wanted)


def signed():
    """Signs as a user that the test has created."""
    producer = new_producer("orders", "orders-secret", "")
    acknowledged("a signed message", lambda: producer.send_sync(message("signed", tag="TagA")))


CASES = {
    "sync": sync,
    "async": asynchronous,
    "one-way": one_way,
    "batch": batch,
    "ordered": ordered,
    "tag": tag,
    "delay": delay,
    "retry": retry,
    "broadcast": broadcast,
    "pull": pull,
    "signed": signed,
}
check(CASE in CASES, f"a case of this program: {CASE}")
CASES[CASE]()
print("DONE", flush=True)
# The client's own threads would keep the program alive.
os._exit(0)
