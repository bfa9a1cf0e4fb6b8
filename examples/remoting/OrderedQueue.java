// Sends the steps of one order to one queue, and receives them in that sequence (docs/ORDER.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' OrderedQueue.java 127.0.0.1:9876

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

public class OrderedQueue {
    public static void main(String[] args) throws Exception {
        var steps = List.of("created", "paid", "packed", "shipped");
        var producer = new DefaultMQProducer("shop");
        producer.setNamesrvAddr(args[0]);
        producer.start();
        try {
            for (var step : steps) {
                var message = new Message("parcel-steps", ("parcel-17 " + step).getBytes(UTF_8));
                producer.send(message, new SelectMessageQueueByHash(), "parcel-17");
            }
        } finally {
            producer.shutdown();
        }

        var done = new CountDownLatch(steps.size());
        var consumer = new DefaultMQPushConsumer("tracking");
        consumer.setNamesrvAddr(args[0]);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe("parcel-steps", "*");
        consumer.setAwaitTerminationMillisWhenShutdown(5_000);
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            for (var message : messages) {
                System.out.println(new String(message.getBody(), UTF_8));
                done.countDown();
            }
            return ConsumeOrderlyStatus.SUCCESS;
        });
        consumer.start();
        done.await();
        consumer.shutdown();
        // The orderly consumer leaves a thread behind, which would keep the JVM alive.
        System.exit(0);
    }
}
