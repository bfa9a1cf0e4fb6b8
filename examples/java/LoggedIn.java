// Logs in as the user `shop`, sends a message and receives it (docs/PRODUCTION.md).
//
//     mvn -q dependency:copy-dependencies
//     BATON_PASSWORD=… java -cp 'target/dependency/*' LoggedIn.java 127.0.0.1:8081

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.message.MessageView;

public class LoggedIn {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var login = new StaticSessionCredentialsProvider("shop", System.getenv("BATON_PASSWORD"));
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).setCredentialProvider(login).build();
        try (var producer = sdk.newProducerBuilder().setClientConfiguration(config).setTopics("orders").build();
             var consumer = sdk.newSimpleConsumerBuilder()
                     .setClientConfiguration(config)
                     .setConsumerGroup("billing")
                     .setSubscriptionExpressions(Map.of("orders", FilterExpression.SUB_ALL))
                     .setAwaitDuration(Duration.ofSeconds(5))
                     .build()) {
            producer.send(sdk.newMessageBuilder().setTopic("orders").setBody("hello from gRPC".getBytes(UTF_8)).build());
            List<MessageView> messages = List.of();
            while (messages.isEmpty()) {
                messages = consumer.receive(16, Duration.ofSeconds(30));
            }
            for (var message : messages) {
                System.out.println("received " + UTF_8.decode(message.getBody()));
                consumer.ack(message);
            }
        }
    }
}
