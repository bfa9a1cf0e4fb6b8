// Sends the steps of one order, and receives them in that sequence. Create the group first (docs/ORDER.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' Ordered.java 127.0.0.1:8081

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.MessageListener;

public class Ordered {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        var steps = List.of("created", "paid", "packed", "shipped");
        var done = new CountDownLatch(steps.size());
        MessageListener listener = message -> {
            System.out.println(message.getMessageGroup().orElseThrow() + " " + UTF_8.decode(message.getBody()));
            done.countDown();
            return ConsumeResult.SUCCESS;
        };
        try (var producer = sdk.newProducerBuilder().setClientConfiguration(config).setTopics("order-steps").build();
             var consumer = sdk.newPushConsumerBuilder()
                     .setClientConfiguration(config)
                     .setConsumerGroup("shipping")
                     .setSubscriptionExpressions(Map.of("order-steps", FilterExpression.SUB_ALL))
                     .setMessageListener(listener)
                     .build()) {
            for (var step : steps) {
                producer.send(sdk.newMessageBuilder()
                        .setTopic("order-steps")
                        .setMessageGroup("order-17")
                        .setBody(step.getBytes(UTF_8))
                        .build());
            }
            done.await();
        }
    }
}
