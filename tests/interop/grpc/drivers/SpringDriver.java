// Lets a test steer RocketMQ's Spring starter. Each client is an application, which properties and annotations configure.

import java.io.Closeable;
import java.time.*;
import java.util.*;
import org.apache.rocketmq.client.annotation.*;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;
import org.apache.rocketmq.client.autoconfigure.RocketMQAutoConfiguration;
import org.apache.rocketmq.client.core.*;
import org.apache.rocketmq.client.support.RocketMQHeaders;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.messaging.support.MessageBuilder;

public class SpringDriver extends Driver {
    public static void main(String[] args) {
        serve(SpringDriver::new);
    }

    SpringDriver(String line) {
        super(line);
    }

    @ImportAutoConfiguration(RocketMQAutoConfiguration.class)
    static class Application {}

    @RocketMQMessageListener(consumerGroup = "${rocketmq.push-consumer.consumer-group}")
    class Listener implements RocketMQListener {
        @Override
        public ConsumeResult consume(MessageView message) {
            return SpringDriver.this.consume(message);
        }
    }

    @RocketMQTransactionListener
    class Checker implements RocketMQTransactionChecker {
        @Override
        public TransactionResolution check(MessageView message) {
            return SpringDriver.this.check(message);
        }
    }

    @Override
    Closeable start() {
        var application = new SpringApplicationBuilder(Application.class).properties(properties());
        application.initializers((GenericApplicationContext context) -> {
            if (get("do").equals("producer")) context.registerBean(Checker.class, () -> new Checker());
            if (get("do").equals("push")) context.registerBean(Listener.class, () -> new Listener());
        });
        GenericApplicationContext context;
        // Each start sets up the logging of the whole JVM.
        synchronized (SpringDriver.class) {
            context = (GenericApplicationContext) application.run();
        }
        if (get("do").equals("producer")) template(context).getProducer();
        return get("do").equals("simple") ? template(context).getSimpleConsumer() : context;
    }

    String[] properties() {
        var keys = new HashMap<>(Map.of("endpoints", get("endpoints"), "topic", get("topic")));
        if (has("user")) keys.putAll(Map.of("access-key", get("user"), "secret-key", get("secret")));
        var section = get("do").equals("producer") ? "producer" : get("do") + "-consumer";
        if (!section.equals("producer")) {
            keys.put("consumer-group", get("group"));
            keys.put("tag", fields.getOrDefault("sql", fields.getOrDefault("tag", "*")));
            keys.put("filter-expression-type", has("sql") ? "sql92" : "tag");
            keys.put("await-duration", String.valueOf(POLL.toSeconds()));
        }
        var lines = new ArrayList<>(List.of("spring.main.banner-mode=off", "logging.level.root=error"));
        keys.forEach((key, value) -> lines.add("rocketmq." + section + "." + key + "=" + value));
        return lines.toArray(String[]::new);
    }

    @Override
    String send(Closeable client) throws ClientException {
        var template = template((ApplicationContext) client);
        var destination = has("tag") ? get("topic") + ":" + get("tag") : get("topic");
        // The starter also sends each header as a property, and brokers refuse one that is named KEYS.
        var message = MessageBuilder.withPayload(get("body"))
                .setHeader(RocketMQHeaders.PREFIX + RocketMQHeaders.KEYS, get("key"))
                .setHeader("color", get("color")).build();
        if (has("transaction")) {
            end(template.sendTransactionMessage(destination, message).getTransaction());
            return "";
        }
        var receipt = has("group") ? template.syncSendFifoMessage(destination, message, get("group"))
                : has("due") ? template.syncSendDelayMessage(destination, message, delay())
                : template.syncSendNormalMessage(destination, message);
        Objects.requireNonNull(receipt, "the send has failed, and the starter only logs why");
        return "";
    }

    Duration delay() {
        return Duration.ofMillis(Long.parseLong(get("due")) * 1000 - System.currentTimeMillis());
    }

    static RocketMQClientTemplate template(ApplicationContext context) {
        return context.getBean(RocketMQClientTemplate.class);
    }
}
