// Logs in as the user `shop`, sends a message and receives it. docs/PRODUCTION.md has the options for TLS.
//
//     mvn -q dependency:copy-dependencies
//     BATON_PASSWORD=… java -cp 'target/dependency/*' LoggedIn.java 127.0.0.1:8080

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

public class LoggedIn {
    public static void main(String[] args) throws Exception {
        var login = new AclClientRPCHook(new SessionCredentials("shop", System.getenv("BATON_PASSWORD")));
        var producer = new DefaultMQProducer("shop", login);
        producer.setNamesrvAddr(args[0]);
        // The first request also loads the classes for TLS, for which the default of 3 s can be too short.
        producer.setMqClientApiTimeout(15_000);
        producer.setSendMsgTimeout(15_000);
        producer.start();
        try {
            producer.send(new Message("orders", "hello from remoting".getBytes(UTF_8)));
        } finally {
            producer.shutdown();
        }

        var done = new CountDownLatch(1);
        var consumer = new DefaultMQPushConsumer("billing", login);
        consumer.setNamesrvAddr(args[0]);
        consumer.subscribe("orders", "*");
        consumer.setAwaitTerminationMillisWhenShutdown(5_000);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(message -> System.out.println("received " + new String(message.getBody(), UTF_8)));
            done.countDown();
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        done.await();
        consumer.shutdown();
    }
}
