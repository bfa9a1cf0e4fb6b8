// Lets a test steer RocketMQ's Java SDK, with what 5.0.7 has. tests/src/sdk/driver.rs describes the commands.

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Function;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

public class Driver {
    static final ClientServiceProvider SDK = ClientServiceProvider.loadService();
    static final Duration POLL = Duration.ofSeconds(1);
    static final Map<String, Closeable> CLIENTS = new ConcurrentHashMap<>();
    static final Map<String, MessageView> RECEIVED = new ConcurrentHashMap<>();

    final Map<String, String> fields = new HashMap<>();

    public static void main(String[] args) {
        serve(Driver::new);
    }

    static void serve(Function<String, Driver> parse) {
        var threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(it -> threads.execute(parse.apply(it)::answer));
        Runtime.getRuntime().halt(0);
    }

    Driver(String line) {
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
            for (Throwable it = error; it != null; it = it.getCause()) causes.add(it.toString());
            say(get("id"), "error", causes.toString().replace('\n', ' '));
        }
    }

    String run() throws Exception {
        var name = get("client");
        var client = CLIENTS.get(name);
        var message = RECEIVED.get(name + get("body"));
        switch (get("do")) {
            case "send" -> {
                return send(client);
            }
            case "receive" -> {
                for (var it : receive(client)) RECEIVED.put(name + report(it), it);
            }
            case "ack" -> acknowledge(client, message);
            case "change" -> ((SimpleConsumer) client).changeInvisibleDuration(message, invisible());
            case "close" -> client.close();
            default -> CLIENTS.put(name, start());
        }
        return "";
    }

    List<MessageView> receive(Closeable client) throws ClientException {
        return ((SimpleConsumer) client).receive(1, invisible());
    }

    void acknowledge(Closeable client, MessageView message) throws ClientException {
        ((SimpleConsumer) client).ack(message);
    }

    ClientConfiguration configuration() {
        var builder = ClientConfiguration.newBuilder().setEndpoints(get("endpoints"));
        if (has("user")) builder.setCredentialProvider(new StaticSessionCredentialsProvider(get("user"), get("secret")));
        return builder.build();
    }

    Closeable start() throws ClientException {
        var config = configuration();
        var topics = Map.of(get("topic"), has("sql") ? new FilterExpression(get("sql"), FilterExpressionType.SQL92)
                : new FilterExpression(fields.getOrDefault("tag", "*")));
        return switch (get("do")) {
            case "producer" -> SDK.newProducerBuilder().setClientConfiguration(config).setTopics(get("topic"))
                    .setTransactionChecker(this::check).build();
            case "simple" -> SDK.newSimpleConsumerBuilder().setClientConfiguration(config).setConsumerGroup(get("group"))
                    .setSubscriptionExpressions(topics).setAwaitDuration(POLL).build();
            case "push" -> SDK.newPushConsumerBuilder().setClientConfiguration(config).setConsumerGroup(get("group"))
                    .setSubscriptionExpressions(topics).setMessageListener(this::consume).build();
            default -> throw new IllegalArgumentException(get("do"));
        };
    }

    MessageBuilder message() {
        var message = SDK.newMessageBuilder().setTopic(get("topic")).setBody(get("body").getBytes(UTF_8));
        if (has("tag")) message.setTag(get("tag"));
        if (has("key")) message.setKeys(get("key"));
        if (has("color")) message.addProperty("color", get("color"));
        if (has("group")) message.setMessageGroup(get("group"));
        if (has("due")) message.setDeliveryTimestamp(Long.parseLong(get("due")) * 1000);
        return message;
    }

    String send(Closeable client) throws ClientException {
        var producer = (Producer) client;
        if (!has("transaction")) return recallHandle(producer.send(message().build()));
        var transaction = producer.beginTransaction();
        producer.send(message().build(), transaction);
        end(transaction);
        return "";
    }

    String recallHandle(SendReceipt receipt) {
        return "";
    }

    void end(Transaction transaction) throws ClientException {
        if (get("transaction").equals("commit")) transaction.commit();
        if (get("transaction").equals("rollback")) transaction.rollback();
    }

    TransactionResolution check(MessageView message) {
        return report(message).startsWith("good") ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK;
    }

    ConsumeResult consume(MessageView message) {
        var body = report(message);
        if (body.equals("slow")) new CompletableFuture<>().completeOnTimeout(null, 10, TimeUnit.SECONDS).join();
        return body.equals("bad") ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
    }

    String report(MessageView message) {
        var body = UTF_8.decode(message.getBody()).toString();
        say(get("client"), body, String.valueOf(message.getDeliveryAttempt()), message.getTag().orElse(""),
                String.join(" ", message.getKeys()), message.getProperties().getOrDefault("color", ""));
        return body;
    }

    Duration invisible() {
        return Duration.ofSeconds(Long.parseLong(get("invisible")));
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
