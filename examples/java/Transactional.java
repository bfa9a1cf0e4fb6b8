// Rolls one message back and commits another. Only the second arrives (docs/TRANSACTIONS.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' Transactional.java 127.0.0.1:8081

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.MessageListener;
import org.apache.rocketmq.client.apis.producer.TransactionChecker;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

public class Transactional {
    public static void main(String[] args) throws Exception {
        var sdk = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(args[0]).build();
        var done = new CountDownLatch(1);
        MessageListener listener = message -> {
            System.out.println("received " + UTF_8.decode(message.getBody()));
            done.countDown();
            return ConsumeResult.SUCCESS;
        };
        // Stands for a table in the application's database.
        var outcomes = new ConcurrentHashMap<String, TransactionResolution>();
        TransactionChecker checker = message ->
                outcomes.getOrDefault(UTF_8.decode(message.getBody()).toString(), TransactionResolution.UNKNOWN);
        try (var producer = sdk.newProducerBuilder()
                     .setClientConfiguration(config)
                     .setTopics("payments")
                     .setTransactionChecker(checker)
                     .build();
             var consumer = sdk.newPushConsumerBuilder()
                     .setClientConfiguration(config)
                     .setConsumerGroup("ledger")
                     .setSubscriptionExpressions(Map.of("payments", FilterExpression.SUB_ALL))
                     .setMessageListener(listener)
                     .build()) {
            for (var payment : List.of("declined payment", "accepted payment")) {
                var transaction = producer.beginTransaction();
                var message = sdk.newMessageBuilder().setTopic("payments").setBody(payment.getBytes(UTF_8)).build();
                producer.send(message, transaction);
                if (payment.startsWith("accepted")) {
                    outcomes.put(payment, TransactionResolution.COMMIT);
                    transaction.commit();
                } else {
                    outcomes.put(payment, TransactionResolution.ROLLBACK);
                    transaction.rollback();
                }
            }
            done.await();
        }
    }
}
