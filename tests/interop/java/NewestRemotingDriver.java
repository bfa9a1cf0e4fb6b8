// Adds to RemotingDriver what came after 4.3.0: pop, lite pull, request-reply and users.

import static java.nio.charset.StandardCharsets.UTF_8;

import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;

public class NewestRemotingDriver extends RemotingDriver {
    public static void main(String[] args) {
        serve(NewestRemotingDriver::new);
    }

    NewestRemotingDriver(String line) {
        super(line);
    }

    @Override String run() throws Exception {
        switch (get("do")) {
            case "pop" -> {
                var consumer = consumer(this::report);
                consumer.setClientRebalance(false);
                consumer.start();
            }
            case "lite-pull" -> pull();
            case "replier" -> {
                var producer = start(new DefaultMQProducer(get("group") + "-replies"));
                consumer(request -> reply(producer, request)).start();
            }
            case "request" -> {
                return new String(PRODUCERS.get(get("client")).request(message(), millis("timeout")).getBody(), UTF_8);
            }
            default -> super.run();
        }
        return "";
    }

    @Override RPCHook signer() {
        return has("user") ? new AclClientRPCHook(new SessionCredentials(get("user"), get("secret"))) : null;
    }

    @Override void configure(ClientConfig client) {
        super.configure(client);
        client.setUseTLS(has("tls"));
        if (has("routes")) client.setPollNameServerInterval(millis("routes"));
        if (has("lookup")) client.setMqClientApiTimeout(millis("lookup"));
    }

    void pull() throws Exception {
        var consumer = new DefaultLitePullConsumer(get("group"));
        configure(consumer);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(get("topic"), "*");
        consumer.start();
        new Thread(() -> {
            while (true) consumer.poll().forEach(this::report);
        }).start();
    }

    void reply(DefaultMQProducer producer, MessageExt request) {
        if (MessageUtil.getReplyToClient(request) == null) return;
        try {
            producer.send(MessageUtil.createReplyMessage(request, (report(request) + ", yes").getBytes(UTF_8)));
        } catch (Exception error) {
            say("the reply was not sent: " + error);
        }
    }
}
