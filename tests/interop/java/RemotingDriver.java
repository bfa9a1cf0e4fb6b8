// Lets a test steer RocketMQ's remoting client for Java, with what 4.3.0 has. tests/src/sdk/driver.rs describes the
// commands.

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Function;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.RPCHook;

public class RemotingDriver implements TransactionListener {
    static final Map<String, DefaultMQProducer> PRODUCERS = new ConcurrentHashMap<>();

    final Map<String, String> fields = new HashMap<>();

    public static void main(String[] args) {
        serve(RemotingDriver::new);
    }

    static void serve(Function<String, RemotingDriver> parse) {
        var threads = Executors.newCachedThreadPool();
        var lines = new BufferedReader(new InputStreamReader(System.in)).lines();
        lines.forEach(line -> threads.execute(parse.apply(line)::answer));
        Runtime.getRuntime().halt(0);
    }

    RemotingDriver(String line) {
        for (var field : line.split("\t")) {
            var parts = field.split("=", 2);
            fields.put(parts[0], parts[1]);
        }
    }

    void answer() {
        try {
            say(get("id"), "ok", run());
        } catch (Exception error) {
            var causes = new StringJoiner(": ");
            for (Throwable cause = error; cause != null; cause = cause.getCause()) causes.add(cause.toString());
            say(get("id"), "error", causes.toString().replace('\n', ' '));
        }
    }

    String run() throws Exception {
        switch (get("do")) {
            case "producer" -> start(new DefaultMQProducer(get("group"), signer()));
            case "transactional" -> {
                var producer = new TransactionMQProducer(get("group"), signer());
                producer.setTransactionListener(this);
                start(producer);
            }
            case "push" -> consumer(this::report).start();
            case "moody" -> {
                var consumer = consumer();
                consumer.setMaxReconsumeTimes(1);
                consumer.registerMessageListener((MessageListenerConcurrently) this::consumeMoodily);
                consumer.start();
            }
            case "orderly" -> {
                var consumer = consumer();
                consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                    messages.forEach(this::report);
                    return ConsumeOrderlyStatus.SUCCESS;
                });
                consumer.start();
            }
            case "send" -> {
                var status = send(PRODUCERS.get(get("client"))).getSendStatus();
                if (status != SendStatus.SEND_OK) throw new IOException(status.toString());
            }
            default -> throw new IllegalArgumentException(get("do"));
        }
        return "";
    }

    RPCHook signer() {
        return null;
    }

    /** Each client has a name, and so connections, of its own, as if it had a process of its own. */
    void configure(ClientConfig client) {
        client.setNamesrvAddr(get("endpoints"));
        client.setInstanceName(ProcessHandle.current().pid() + "-" + get("client"));
        if (has("heartbeat")) client.setHeartbeatBrokerInterval(millis("heartbeat"));
    }

    DefaultMQProducer start(DefaultMQProducer producer) throws Exception {
        configure(producer);
        if (has("timeout")) producer.setSendMsgTimeout(millis("timeout"));
        producer.start();
        PRODUCERS.put(get("client"), producer);
        return producer;
    }

    DefaultMQPushConsumer consumer() throws Exception {
        var consumer = new DefaultMQPushConsumer(get("group"), signer(), new AllocateMessageQueueAveragely());
        configure(consumer);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(get("topic"), fields.getOrDefault("tag", "*"));
        return consumer;
    }

    DefaultMQPushConsumer consumer(java.util.function.Consumer<MessageExt> listener) throws Exception {
        var consumer = consumer();
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(listener);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        return consumer;
    }

    ConsumeConcurrentlyStatus consumeMoodily(List<MessageExt> messages, ConsumeConcurrentlyContext context) {
        var body = report(messages.get(0));
        var seconds = Map.of("slow", 1, "held", 600).getOrDefault(body, 0);
        new CompletableFuture<>().completeOnTimeout(null, seconds, TimeUnit.SECONDS).join();
        context.setDelayLevelWhenNextConsume(body.equals("later") ? 18 : 1);
        var fails = body.equals("bad") || body.equals("later");
        return fails ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    }

    Message message() {
        var message = new Message(get("topic"), get("tag"), get("key"), get("body").getBytes(UTF_8));
        if (has("level")) message.setDelayTimeLevel(Integer.parseInt(get("level")));
        return message;
    }

    SendResult send(DefaultMQProducer producer) throws Exception {
        if (has("transaction")) {
            return ((TransactionMQProducer) producer).sendMessageInTransaction(message(), get("transaction"));
        }
        if (has("group")) {
            MessageQueueSelector byGroup =
                (queues, message, group) -> queues.get(Math.floorMod(group.hashCode(), queues.size()));
            return producer.send(message(), byGroup, get("group"));
        }
        if (!has("async")) return producer.send(message());
        var outcome = new CompletableFuture<SendResult>();
        producer.send(message(), new SendCallback() {
            @Override public void onSuccess(SendResult result) {
                outcome.complete(result);
            }

            @Override public void onException(Throwable error) {
                outcome.completeExceptionally(error);
            }
        });
        return outcome.get();
    }

    @Override public LocalTransactionState executeLocalTransaction(Message message, Object end) {
        if (end.equals("open")) return LocalTransactionState.UNKNOW;
        return end.equals("commit") ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
    }

    @Override public LocalTransactionState checkLocalTransaction(MessageExt message) {
        var isGood = report(message).startsWith("good");
        return isGood ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
    }

    String report(MessageExt message) {
        var body = new String(message.getBody(), UTF_8);
        say(get("client"), body, String.valueOf(message.getReconsumeTimes() + 1), "", "", "");
        return body;
    }

    int millis(String key) {
        return (int) (Double.parseDouble(get(key)) * 1000);
    }

    boolean has(String key) {
        return fields.containsKey(key);
    }

    String get(String key) {
        return fields.get(key);
    }

    static void say(String... words) {
        System.out.println(String.join("\t", words));
    }
}
