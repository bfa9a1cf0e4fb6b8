// Small applications, each of which uses one feature.
//
// Arguments: nameservers, topic, and the case: `pop-in-order`, `reset`, `trace`, `auto-batch` or `broadcast`.
//
// Each case runs twice. After the first time it says HALF, and waits for a line on the standard input. After the second
// time it says DONE.

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.consumer.AckCallback;
import org.apache.rocketmq.client.consumer.AckResult;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PopCallback;
import org.apache.rocketmq.client.consumer.PopResult;
import org.apache.rocketmq.client.consumer.PopStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.hook.SendMessageContext;
import org.apache.rocketmq.client.hook.SendMessageHook;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageBatch;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.header.AckMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.header.PopMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;

public class Features {
    static final long PATIENCE_MILLIS = 120_000;
    static final long REQUEST_MILLIS = 5_000;
    static final long INVISIBLE_MILLIS = 15_000;
    static final int COUNT = 10;
    static String nameservers;
    static String topic;
    static String group;
    static DefaultMQProducer producer;

    /** One run of a case, with the texts of its messages. */
    interface Half {
        void run(List<String> texts) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        nameservers = args[0];
        topic = args[1];
        group = "of-" + topic;
        producer = new DefaultMQProducer("to-" + topic, args[2].equals("trace"), null);
        producer.setNamesrvAddr(nameservers);
        producer.setPollNameServerInterval(500);
        producer.setAutoBatch(args[2].equals("auto-batch"));
        producer.batchMaxDelayMs(200);
        producer.start();
        try {
            Half half = switch (args[2]) {
                case "pop-in-order" -> popInOrder();
                case "reset" -> reset();
                case "trace" -> trace();
                case "auto-batch" -> autoBatch();
                case "broadcast" -> broadcast();
                default -> throw new IllegalArgumentException(args[2]);
            };
            half.run(texts("first "));
            System.out.println("HALF");
            new Scanner(System.in).nextLine();
            half.run(texts("second "));
        } catch (Exception error) {
            check(false, error.toString());
        }
        System.out.println("DONE");
        System.exit(0);
    }

    /** Java's push consumer cannot pop in order. So this calls the client's API, as RocketMQ's proxy does. */
    static Half popInOrder() {
        return texts -> {
            MessageQueue queue = queue();
            for (String text : texts) {
                until("a send", () -> acknowledged(producer.send(new Message(topic, text.getBytes()), queue)));
            }
            // A message may come again after a failover, so only its first delivery counts.
            List<String> seen = new ArrayList<>();
            await("all are popped", () -> {
                long began = System.currentTimeMillis();
                List<MessageExt> popped = pop();
                popped.stream().map(Features::text).filter(texts::contains).forEach(it -> {
                    if (!seen.contains(it)) {
                        seen.add(it);
                    }
                });
                boolean waits = popped.isEmpty() || pop().isEmpty();
                check(waits || System.currentTimeMillis() - began >= INVISIBLE_MILLIS, "the queue waits for its acks");
                for (MessageExt message : popped) {
                    ack(message);
                }
                return seen.size() == texts.size();
            });
            check(seen.equals(texts), "the order is " + seen);
        };
    }

    static Half reset() throws Exception {
        Map<String, Integer> counts = consume("moved", MessageModel.CLUSTERING, false);
        return texts -> {
            sendAll(texts);
            await("all are consumed", () -> counts.keySet().containsAll(texts));
            Map<String, Integer> before = Map.copyOf(counts);
            var api = client().getMQClientAPIImpl();
            until("the reset", () -> api.invokeBrokerToResetOffset(master(), topic, group, 0, true, REQUEST_MILLIS));
            await("all come again", () -> before.keySet().stream().allMatch(it -> counts.get(it) > before.get(it)));
        };
    }

    /** The client gives up a trace that it cannot send at once. So this sends messages until one has all its traces. */
    static Half trace() throws Exception {
        consume("traced", MessageModel.CLUSTERING, true);
        return texts -> {
            List<String> ids = new ArrayList<>();
            await("a message has the traces of producer and consumer", () -> {
                ids.add(send(texts.get(0)).getMsgId());
                Thread.sleep(1_000);
                return ids.stream().anyMatch(Features::isTraced);
            });
        };
    }

    static Half autoBatch() throws Exception {
        Map<String, Integer> counts = consume("batched", MessageModel.CLUSTERING, false);
        AtomicBoolean hasBatched = new AtomicBoolean();
        producer.getDefaultMQProducerImpl().registerSendMessageHook(new SendMessageHook() {
            public String hookName() {
                return "batches";
            }

            public void sendMessageBefore(SendMessageContext context) {}

            public void sendMessageAfter(SendMessageContext context) {
                if (context.getMessage() instanceof MessageBatch batch) {
                    int[] size = {0};
                    batch.forEach(it -> size[0]++);
                    hasBatched.compareAndSet(false, size[0] > 1 && context.getException() == null);
                }
            }
        });
        return texts -> {
            hasBatched.set(false);
            List<Callable<String>> sends =
                texts.stream().<Callable<String>>map(it -> () -> send(it).getOffsetMsgId()).toList();
            List<String> places = new ArrayList<>();
            for (var sent : Executors.newCachedThreadPool().invokeAll(sends)) {
                places.add(sent.get());
            }
            check(hasBatched.get(), "the client has formed a batch");
            check(places.stream().distinct().count() == COUNT, "each message has its own place: " + places);
            await("all are consumed", () -> counts.keySet().containsAll(texts));
        };
    }

    static Half broadcast() throws Exception {
        var one = consume("one", MessageModel.BROADCASTING, false);
        var other = consume("other", MessageModel.BROADCASTING, false);
        return texts -> {
            sendAll(texts);
            await("both have all", () -> one.keySet().containsAll(texts) && other.keySet().containsAll(texts));
        };
    }

    /** Starts a member of the group. Returns how often it has consumed each text. */
    static Map<String, Integer> consume(String name, MessageModel model, boolean traces) throws Exception {
        Map<String, Integer> counts = new ConcurrentHashMap<>();
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group, traces, null);
        consumer.setNamesrvAddr(nameservers);
        consumer.setInstanceName(name);
        consumer.setMessageModel(model);
        consumer.setPollNameServerInterval(500);
        consumer.setHeartbeatBrokerInterval(1_000);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(it -> counts.merge(text(it), 1, Integer::sum));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        return counts;
    }

    static boolean isTraced(String id) {
        try {
            var found = producer.queryMessage("RMQ_SYS_TRACE_TOPIC", id, 32, 0, Long.MAX_VALUE).getMessageList();
            String traces = String.join("", found.stream().map(Features::text).toList());
            return traces.contains("Pub\u0001") && traces.contains("SubAfter\u0001");
        } catch (Exception notYet) {
            return false;
        }
    }

    static List<MessageExt> pop() throws Exception {
        PopMessageRequestHeader header = new PopMessageRequestHeader();
        header.setConsumerGroup(group);
        header.setTopic(topic);
        header.setQueueId(0);
        header.setMaxMsgNums(3);
        header.setInvisibleTime(INVISIBLE_MILLIS);
        header.setBornTime(System.currentTimeMillis());
        header.setOrder(true);
        CompletableFuture<PopResult> answer = new CompletableFuture<>();
        client().getMQClientAPIImpl().popMessageAsync(queue().getBrokerName(), master(), header, REQUEST_MILLIS,
            new PopCallback() {
                public void onSuccess(PopResult result) {
                    answer.complete(result);
                }

                public void onException(Throwable error) {
                    answer.completeExceptionally(error);
                }
            });
        return answer.get().getPopStatus() == PopStatus.FOUND ? answer.get().getMsgFoundList() : List.of();
    }

    static void ack(MessageExt message) throws Exception {
        AckMessageRequestHeader header = new AckMessageRequestHeader();
        header.setConsumerGroup(group);
        header.setTopic(topic);
        header.setQueueId(0);
        header.setOffset(message.getQueueOffset());
        header.setExtraInfo(message.getProperty("POP_CK"));
        CompletableFuture<AckResult> answer = new CompletableFuture<>();
        client().getMQClientAPIImpl().ackMessageAsync(master(), REQUEST_MILLIS, new AckCallback() {
            public void onSuccess(AckResult result) {
                answer.complete(result);
            }

            public void onException(Throwable error) {
                answer.completeExceptionally(error);
            }
        }, header);
        answer.get();
    }

    static MQClientInstance client() {
        return producer.getDefaultMQProducerImpl().getMqClientFactory();
    }

    /** Queue 0 of the broker set. */
    static MessageQueue queue() throws Exception {
        return until("a route", () -> Collections.min(producer.fetchPublishMessageQueues(topic)));
    }

    static String master() throws Exception {
        client().updateTopicRouteInfoFromNameServer(topic);
        return client().findBrokerAddressInPublish(queue().getBrokerName());
    }

    static void sendAll(List<String> texts) throws Exception {
        for (String text : texts) {
            send(text);
        }
    }

    static SendResult send(String text) throws Exception {
        return until("a send", () -> acknowledged(producer.send(new Message(topic, text.getBytes()))));
    }

    static SendResult acknowledged(SendResult result) {
        return result.getSendStatus() == SendStatus.SEND_OK ? result : null;
    }

    static List<String> texts(String prefix) {
        return IntStream.range(0, COUNT).mapToObj(it -> prefix + it).toList();
    }

    static String text(MessageExt message) {
        return new String(message.getBody());
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        until(what, () -> condition.call() ? true : null);
    }

    /** The application's own retry: there may be no master, or the client may not know it yet. */
    static <T> T until(String what, Callable<T> attempt) throws Exception {
        long deadline = System.currentTimeMillis() + PATIENCE_MILLIS;
        Exception last = null;
        while (true) {
            try {
                T result = attempt.call();
                if (result != null) {
                    return result;
                }
            } catch (Exception error) {
                last = error;
            }
            check(System.currentTimeMillis() < deadline, "waited in vain: " + what + "; last error: " + last);
            Thread.sleep(100);
        }
    }

    static void check(boolean condition, String what) {
        if (!condition) {
            System.out.println("WRONG " + what);
            System.exit(1);
        }
    }
}
