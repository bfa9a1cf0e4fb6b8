// Repeats a send, as a client does that gets no answer. Create the topic first (docs/RETRIES.md).
//
//     mvn -q dependency:copy-dependencies
//     java -cp 'target/dependency/*' StoredOnce.java 127.0.0.1:9876

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

public class StoredOnce {
    public static void main(String[] args) throws Exception {
        var producer = new DefaultMQProducer("shop");
        producer.setNamesrvAddr(args[0]);
        producer.start();
        try {
            var invoice = new Message("invoices", "invoice 17".getBytes(UTF_8));
            var lookalike = new Message("invoices", "invoice 17".getBytes(UTF_8));
            for (var message : List.of(invoice, invoice, invoice, lookalike)) {
                System.out.println("stored at offset " + producer.send(message).getQueueOffset());
            }
        } finally {
            producer.shutdown();
        }
    }
}
