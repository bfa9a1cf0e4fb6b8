// Sends a message that is delivered later (docs/DELAYS.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' Delayed.java 127.0.0.1:8081

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.MessageListener;

public class Delayed {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        var done = new CountDownLatch(1);
        MessageListener listener = message -> {
            var isDue = System.currentTimeMillis() >= message.getDeliveryTimestamp().orElseThrow();
            System.out.println((isDue ? "due: " : "early: ") + UTF_8.decode(message.getBody()));
            done.countDown();
            return ConsumeResult.SUCCESS;
        };
        try (var producer = sdk.newProducerBuilder().setClientConfiguration(config).setTopics("reminders").build();
             var consumer = sdk.newPushConsumerBuilder()
                     .setClientConfiguration(config)
                     .setConsumerGroup("reminder")
                     .setSubscriptionExpressions(Map.of("reminders", FilterExpression.SUB_ALL))
                     .setMessageListener(listener)
                     .build()) {
            producer.send(sdk.newMessageBuilder()
                    .setTopic("reminders")
                    .setDeliveryTimestamp(System.currentTimeMillis() + 3_000)
                    .setBody("the tea is ready".getBytes(UTF_8))
                    .build());
            done.await();
        }
    }
}
