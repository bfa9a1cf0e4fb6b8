import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;
import org.HdrHistogram.AtomicHistogram;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/**
 * Load for Kafka. It keeps running to stay warm, and answers lines: `retain MS` or `PRODUCERS INFLIGHT SECONDS RATE
 * WARM_UP`. A rate of 0 is none. With a warm-up there is a consumer, and the figures are those of its receipts.
 */
public class Load {
    static final String TOPIC = "versus";
    static final int PARTITIONS = 8;
    static final int SIZE = 1024;

    final int inflight;
    final double rate;
    final boolean consumes;
    /** On the clock of `System.nanoTime`. The measurement lasts from `start` to `end`. */
    final long began = System.nanoTime(), start, end;
    final AtomicHistogram latencies = new AtomicHistogram(TimeUnit.HOURS.toMicros(1), 3);
    final LongAdder errors = new LongAdder(), acknowledged = new LongAdder();

    Load(String[] words) {
        inflight = Integer.parseInt(words[1]);
        rate = Double.parseDouble(words[3]);
        start = began + (long) (Double.parseDouble(words[4]) * 1e9);
        end = start + (long) (Double.parseDouble(words[2]) * 1e9);
        consumes = start > began;
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "acks", "all", "linger.ms", 0);
        var admin = Admin.create(settings);
        var replicas = new HashMap<Integer, List<Integer>>();
        for (int partition = 0; partition < PARTITIONS; partition++) {
            // One broker leads all partitions, as in the other systems. So one request can carry them all.
            replicas.put(partition, List.of(0, 1, 2));
        }
        while (admin.describeCluster().nodes().get().size() < 3) Thread.sleep(200);
        admin.createTopics(List.of(new NewTopic(TOPIC, replicas))).all().get();

        // It commits its offsets every five seconds, which is the default.
        Map<String, Object> group = Map.of("bootstrap.servers", arguments[0], "group.id", TOPIC);
        var consumer = new KafkaConsumer<>(group, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(replicas.keySet().stream().map(partition -> new TopicPartition(TOPIC, partition)).toList());

        var producers = new ArrayList<Producer<byte[], byte[]>>();
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var words = lines.nextLine().split(" ");
            if (words[0].equals("retain")) {
                var topic = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
                var change = new AlterConfigOp(new ConfigEntry("retention.ms", words[1]), AlterConfigOp.OpType.SET);
                admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
                System.out.println("done");
                continue;
            }
            int count = Integer.parseInt(words[0]);
            while (producers.size() < count) {
                var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
                // Connects, and waits until each partition has its leader.
                for (int partition : replicas.keySet()) {
                    producer.send(new ProducerRecord<>(TOPIC, partition, null, new byte[SIZE])).get();
                }
                producers.add(producer);
            }
            consumer.seekToEnd(consumer.assignment());
            consumer.assignment().forEach(consumer::position);
            new Load(words).measure(producers.subList(0, count), consumer);
        }
    }

    void measure(List<Producer<byte[], byte[]>> producers, Consumer<byte[], byte[]> consumer) throws Exception {
        var threads = Executors.newCachedThreadPool();
        var running = new ArrayList<Future<?>>();
        for (var producer : producers) {
            int number = running.size();
            running.add(threads.submit(() -> produce(producer, number, producers.size())));
        }
        threads.shutdown();
        if (consumes) consume(consumer, threads);
        for (var each : running) each.get();
        double took = ((consumes ? end : System.nanoTime()) - start) / 1e9;
        System.out.printf(Locale.ROOT, "{\"acked\":%d,\"errors\":%d,\"seconds\":%f,\"p50_us\":%d,\"p99_us\":%d}%n",
                latencies.getTotalCount(), errors.sum(), took, latencies.getValueAtPercentile(50),
                latencies.getValueAtPercentile(99));
    }

    /** At a rate the producers take turns. Each body begins with the time at which it was due. */
    void produce(Producer<byte[], byte[]> producer, int number, int count) {
        var window = new Semaphore(inflight);
        for (long turn = number; due(turn) < end; turn += count) {
            window.acquireUninterruptibly();
            long due = due(turn);
            while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
            var body = ByteBuffer.allocate(SIZE).putLong(due).array();
            producer.send(new ProducerRecord<>(TOPIC, body), (stored, error) -> {
                if (error != null) errors.increment();
                else if (consumes) acknowledged.increment();
                else latencies.recordValue((System.nanoTime() - due) / 1000);
                window.release();
            });
        }
        window.acquireUninterruptibly(inflight);
    }

    long due(long turn) {
        return rate > 0 ? began + (long) (turn * 1e9 / rate) : System.nanoTime();
    }

    /** At a rate it waits for all messages that were sent. */
    void consume(Consumer<byte[], byte[]> consumer, ExecutorService producing) {
        long received = 0;
        long last = end + (rate > 0 ? TimeUnit.SECONDS.toNanos(20) : 0);
        while (System.nanoTime() < last && !(producing.isTerminated() && received >= acknowledged.sum())) {
            for (var message : consumer.poll(Duration.ofMillis(50))) {
                long now = System.nanoTime(), due = ByteBuffer.wrap(message.value()).getLong();
                if (now >= start && now < last) latencies.recordValue((now - due) / 1000);
                received++;
            }
        }
        if (rate > 0) errors.add(Math.max(0, acknowledged.sum() - received));
    }
}
