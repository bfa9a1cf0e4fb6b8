// Sends a message, receives it and acknowledges it. Only `baton dev` creates the topic `orders` by itself.
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' Orders.java 127.0.0.1:10911

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.message.MessageView;

public class Orders {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        try (var producer = sdk.newProducerBuilder().setClientConfiguration(config).setTopics("orders").build();
             var consumer = sdk.newSimpleConsumerBuilder()
                     .setClientConfiguration(config)
                     .setConsumerGroup("billing-java")
                     .setSubscriptionExpressions(Map.of("orders", new FilterExpression("java")))
                     .setAwaitDuration(Duration.ofSeconds(5))
                     .build()) {
            var order = sdk.newMessageBuilder().setTopic("orders").setTag("java").setBody("one tea".getBytes(UTF_8));
            System.out.println("sent " + producer.send(order.build()).getMessageId());

            List<MessageView> messages = List.of();
            while (messages.isEmpty()) {
                // A message comes again unless it is acknowledged within 30 s.
                messages = consumer.receive(16, Duration.ofSeconds(30));
            }
            for (var message : messages) {
                System.out.println("received " + UTF_8.decode(message.getBody()));
                consumer.ack(message);
            }
        }
    }
}
