// Repeats a send on a new connection, as after a failover. Create the topic first (docs/RETRIES.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' StoredOnce.java 127.0.0.1:9876

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

public class StoredOnce {
    public static void main(String[] args) throws Exception {
        var invoice = new Message("invoices", "invoice 17".getBytes(UTF_8));
        connectAndSend(args[0], List.of(invoice));
        connectAndSend(args[0], List.of(invoice, invoice));
    }

    static void connectAndSend(String nameserver, List<Message> messages) throws Exception {
        var producer = new DefaultMQProducer("shop");
        producer.setNamesrvAddr(nameserver);
        producer.start();
        try {
            for (var message : messages) {
                System.out.println("stored at offset " + producer.send(message).getQueueOffset());
            }
        } finally {
            producer.shutdown();
        }
    }
}
