// Sends one message with a tag and a key (docs/SEND.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' Send.java 127.0.0.1:8081

import static java.nio.charset.StandardCharsets.UTF_8;

import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;

public class Send {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        try (var producer = sdk.newProducerBuilder().setClientConfiguration(config).setTopics("orders").build()) {
            var order = sdk.newMessageBuilder()
                    .setTopic("orders")
                    .setTag("drinks")
                    .setKeys("order-17")
                    .setBody("one tea".getBytes(UTF_8))
                    .build();
            var receipt = producer.send(order);
            System.out.println("sent " + receipt.getMessageId());
        }
    }
}
