// Sends a message and receives it (docs/TUTORIAL.md). The argument lists the nameservers.
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' FirstMessage.java 127.0.0.1:9876

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

public class FirstMessage {
    public static void main(String[] args) throws Exception {
        var producer = new DefaultMQProducer("first-producer");
        producer.setNamesrvAddr(args[0]);
        producer.start();
        try {
            var result = producer.send(new Message("orders", "hello from Java".getBytes(UTF_8)));
            System.out.println(result.getSendStatus());
        } finally {
            producer.shutdown();
        }

        var done = new CountDownLatch(1);
        var consumer = new DefaultMQPushConsumer("first-consumer");
        consumer.setNamesrvAddr(args[0]);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe("orders", "*");
        consumer.setAwaitTerminationMillisWhenShutdown(5_000);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (var message : messages) {
                var body = new String(message.getBody(), UTF_8);
                System.out.println("received: " + body);
                if (body.equals("hello from Java")) {
                    done.countDown();
                }
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        done.await();
        consumer.shutdown();
    }
}
