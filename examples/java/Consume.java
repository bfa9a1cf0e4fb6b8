// Prints what Send.java sends, until Ctrl-C (docs/CONSUME.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' Consume.java 127.0.0.1:8081

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;

public class Consume {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        sdk.newPushConsumerBuilder()
                .setClientConfiguration(config)
                .setConsumerGroup("kitchen")
                .setSubscriptionExpressions(Map.of("orders", new FilterExpression("drinks")))
                .setMessageListener(message -> {
                    System.out.println("received " + message.getKeys() + " " + UTF_8.decode(message.getBody()));
                    return ConsumeResult.SUCCESS;
                })
                .build();
        Thread.currentThread().join();
    }
}
