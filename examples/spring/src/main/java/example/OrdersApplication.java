// Sends a message, receives it and ends (docs/SPRING.md).
//
//     mvn -q compile dependency:copy-dependencies
//     java -cp 'target/classes:target/dependency/*' example.OrdersApplication --endpoint=127.0.0.1:8081

package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.annotation.RocketMQMessageListener;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.core.RocketMQClientTemplate;
import org.apache.rocketmq.client.core.RocketMQListener;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.stereotype.Service;

@SpringBootApplication
public class OrdersApplication {
    private static final CountDownLatch RECEIVED = new CountDownLatch(1);

    public static void main(String[] args) throws InterruptedException {
        var application = SpringApplication.run(OrdersApplication.class, args);
        application.getBean(RocketMQClientTemplate.class).syncSendNormalMessage("orders:spring", "one tea");
        System.exit(RECEIVED.await(60, TimeUnit.SECONDS) ? 0 : 1);
    }

    @Service
    @RocketMQMessageListener(
            endpoints = "${endpoint}", consumerGroup = "billing-spring", topic = "orders", tag = "spring")
    public static class Billing implements RocketMQListener {
        @Override
        public ConsumeResult consume(MessageView message) {
            System.out.println("received " + UTF_8.decode(message.getBody()));
            RECEIVED.countDown();
            return ConsumeResult.SUCCESS;
        }
    }
}
