// A push consumer that tells how often it has consumed each message.
//
// Arguments: nameservers, topic, N.
//
// Says EACH k when it has consumed each of the messages `0` to `N - 1` at least k times. Says OTHER with the text of
// any other message.

import java.util.concurrent.atomic.AtomicIntegerArray;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;

public class ResetOffsets {
    static int told;

    public static void main(String[] args) throws Exception {
        AtomicIntegerArray counts = new AtomicIntegerArray(Integer.parseInt(args[2]));
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("moved");
        consumer.setNamesrvAddr(args[0]);
        consumer.setPollNameServerInterval(500);
        // The first request loads the client's classes, which takes more than the default 3 s on a busy machine.
        consumer.setMqClientApiTimeout(30_000);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(args[1], "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt message : messages) {
                count(counts, new String(message.getBody()));
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        System.out.println("LISTENING");
        while (System.in.read() >= 0) {
            // The test ends this program.
        }
        consumer.shutdown();
        System.exit(0);
    }

    static synchronized void count(AtomicIntegerArray counts, String text) {
        if (!text.matches("[0-9]+")) {
            System.out.println("OTHER " + text);
            return;
        }
        counts.incrementAndGet(Integer.parseInt(text));
        int least = Integer.MAX_VALUE;
        for (int i = 0; i < counts.length(); i++) {
            least = Math.min(least, counts.get(i));
        }
        if (least > told) {
            told = least;
            System.out.println("EACH " + told);
        }
    }
}
