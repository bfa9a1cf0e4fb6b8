// A Java application that signs as a user. First it tries what it may not do: a wrong password, and another topic. Then it sends 20 messages
// and consumes them, and 20 more for each line on its standard input.
//
// Arguments: nameservers, topic, another topic, consumer group, user, password.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.remoting.RPCHook;

public class AccessControl {
    static final int MESSAGES = 20;

    public static void main(String[] args) throws Exception {
        String topic = args[1];
        RPCHook hook = new AclClientRPCHook(new SessionCredentials(args[4], args[5]));
        send(producer("stranger", args[0], new AclClientRPCHook(new SessionCredentials(args[4], "guessed"))), topic, 0);
        DefaultMQProducer producer = producer("orders-producer", args[0], hook);
        send(producer, args[2], 0);
        send(producer, topic, 0);

        Set<String> consumed = ConcurrentHashMap.newKeySet();
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(args[3], hook, new AllocateMessageQueueAveragely());
        consumer.setNamesrvAddr(args[0]);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, "java");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(it -> consumed.add(new String(it.getBody())));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.setPollNameServerInterval(500);
        consumer.setHeartbeatBrokerInterval(1000);
        consumer.start();
        await(consumed, MESSAGES);

        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (int sent = MESSAGES; lines.readLine() != null; sent += MESSAGES) {
            send(producer, topic, sent);
            await(consumed, sent + MESSAGES);
        }
        System.exit(0);
    }

    static DefaultMQProducer producer(String group, String nameservers, RPCHook hook) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer(group, hook);
        producer.setInstanceName(group);
        producer.setNamesrvAddr(nameservers);
        producer.setPollNameServerInterval(500);
        producer.start();
        return producer;
    }

    /** Sends until each message is acknowledged, or one is refused. */
    static void send(DefaultMQProducer producer, String topic, int from) throws Exception {
        for (int i = from; i < from + MESSAGES;) {
            try {
                producer.send(new Message(topic, "java", ("message " + i).getBytes()));
                i++;
            } catch (Exception failed) {
                for (Throwable cause = failed; cause != null; cause = cause.getCause()) {
                    if (cause instanceof MQBrokerException refused && refused.getResponseCode() == 16) {
                        System.out.println("REFUSED 16 " + refused.getErrorMessage());
                        return;
                    }
                }
                Thread.sleep(100);
            }
        }
    }

    static void await(Set<String> consumed, int count) throws Exception {
        while (consumed.size() < count) {
            Thread.sleep(10);
        }
        System.out.println("CONSUMED " + count);
    }
}
