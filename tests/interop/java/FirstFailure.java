// A consumer of a new group that fails to consume its first message once. It asks for its routes only at its start.
//
// Arguments: nameservers, topic.
//
// Sends that message, and says AGAIN when it comes again.

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

public class FirstFailure {
    static volatile boolean hasFailed;

    public static void main(String[] args) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("first-failure");
        consumer.setNamesrvAddr(args[0]);
        consumer.setPollNameServerInterval(Integer.MAX_VALUE);
        consumer.subscribe(args[1], "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            if (!hasFailed) {
                hasFailed = true;
                return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            }
            System.out.println("AGAIN");
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        DefaultMQProducer producer = new DefaultMQProducer("first-failure");
        producer.setNamesrvAddr(args[0]);
        producer.start();
        producer.send(new Message(args[1], "hello".getBytes()));
        Thread.sleep(Long.MAX_VALUE);
    }
}
