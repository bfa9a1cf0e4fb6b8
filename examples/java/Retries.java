// Fails to consume a message once, and gets it again (docs/RETRIES.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' Retries.java 127.0.0.1:8081

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.MessageListener;

public class Retries {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        var done = new CountDownLatch(1);
        MessageListener listener = message -> {
            if (message.getDeliveryAttempt() == 1) {
                System.out.println("attempt 1: the mail server is down");
                return ConsumeResult.FAILURE;
            }
            System.out.println("attempt " + message.getDeliveryAttempt() + ": mailed");
            done.countDown();
            return ConsumeResult.SUCCESS;
        };
        try (var producer = sdk.newProducerBuilder().setClientConfiguration(config).setTopics("mails").build();
             var consumer = sdk.newPushConsumerBuilder()
                     .setClientConfiguration(config)
                     .setConsumerGroup("mailer")
                     .setSubscriptionExpressions(Map.of("mails", FilterExpression.SUB_ALL))
                     .setMessageListener(listener)
                     .build()) {
            producer.send(sdk.newMessageBuilder().setTopic("mails").setBody("welcome".getBytes(UTF_8)).build());
            done.await();
        }
    }
}
