// Adds what only the newest of Java's SDKs has: recalls, priorities and lite topics.

import java.io.Closeable;
import java.util.List;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.LiteSimpleConsumer;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

public class NewestDriver extends Driver {
    public static void main(String[] args) {
        serve(NewestDriver::new);
    }

    NewestDriver(String line) {
        super(line);
    }

    @Override
    String run() throws Exception {
        if (!get("do").equals("recall")) return super.run();
        ((Producer) CLIENTS.get(get("client"))).recallMessage(get("topic"), get("handle"));
        return "";
    }

    @Override
    Closeable start() throws ClientException {
        var config = configuration();
        return switch (get("do")) {
            case "lite-simple" -> {
                var consumer = SDK.newLiteSimpleConsumerBuilder().setClientConfiguration(config)
                        .setConsumerGroup(get("group")).bindTopic(get("topic")).setAwaitDuration(POLL).build();
                consumer.subscribeLite(get("lite"));
                yield consumer;
            }
            case "lite-push" -> {
                var consumer = SDK.newLitePushConsumerBuilder().setClientConfiguration(config)
                        .setConsumerGroup(get("group")).bindTopic(get("topic")).setMessageListener(this::consume).build();
                consumer.subscribeLite(get("lite"));
                yield consumer;
            }
            default -> super.start();
        };
    }

    @Override
    List<MessageView> receive(Closeable client) throws ClientException {
        return client instanceof LiteSimpleConsumer lite ? lite.receive(1, invisible()) : super.receive(client);
    }

    @Override
    void acknowledge(Closeable client, MessageView message) throws ClientException {
        if (client instanceof LiteSimpleConsumer lite) lite.ack(message);
        else super.acknowledge(client, message);
    }

    @Override
    MessageBuilder message() {
        var message = super.message();
        if (has("lite")) message.setLiteTopic(get("lite"));
        if (has("priority")) message.setPriority(Integer.parseInt(get("priority")));
        return message;
    }

    @Override
    String recallHandle(SendReceipt receipt) {
        return receipt.getRecallHandle();
    }
}
