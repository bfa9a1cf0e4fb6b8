import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.LongAdder;
import org.HdrHistogram.AtomicHistogram;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/** Load for Kafka. It keeps running to stay warm, and answers lines: `retain MS` or `PRODUCERS INFLIGHT SECONDS`. */
public class Load {
    static final String TOPIC = "versus";
    static final int SIZE = 1024;

    final int inflight;
    /** On the clock of `System.nanoTime`. The measurement lasts from `start` to `end`. */
    final long start = System.nanoTime(), end;
    final AtomicHistogram latencies = new AtomicHistogram(TimeUnit.HOURS.toMicros(1), 3);
    final LongAdder errors = new LongAdder();

    Load(String[] words) {
        inflight = Integer.parseInt(words[1]);
        end = start + (long) (Double.parseDouble(words[2]) * 1e9);
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "acks", "all", "linger.ms", 0);
        var admin = Admin.create(settings);
        while (admin.describeCluster().nodes().get().size() < 3) Thread.sleep(200);
        // One log, as in the other systems. Each further partition would need a sync of its own.
        admin.createTopics(List.of(new NewTopic(TOPIC, Map.of(0, List.of(0, 1, 2))))).all().get();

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
                // Connects, and waits until the partition has its leader.
                producer.send(new ProducerRecord<>(TOPIC, new byte[SIZE])).get();
                producers.add(producer);
            }
            new Load(words).measure(producers.subList(0, count));
        }
    }

    void measure(List<Producer<byte[], byte[]>> producers) throws Exception {
        var threads = Executors.newCachedThreadPool();
        var running = new ArrayList<Future<?>>();
        for (var producer : producers) running.add(threads.submit(() -> produce(producer)));
        threads.shutdown();
        for (var each : running) each.get();
        double took = (System.nanoTime() - start) / 1e9;
        System.out.printf(Locale.ROOT, "{\"acked\":%d,\"errors\":%d,\"seconds\":%f,\"p50_us\":%d,\"p99_us\":%d}%n",
                latencies.getTotalCount(), errors.sum(), took, latencies.getValueAtPercentile(50),
                latencies.getValueAtPercentile(99));
    }

    void produce(Producer<byte[], byte[]> producer) {
        var window = new Semaphore(inflight);
        var body = new byte[SIZE];
        while (System.nanoTime() < end) {
            window.acquireUninterruptibly();
            long since = System.nanoTime();
            producer.send(new ProducerRecord<>(TOPIC, body), (stored, error) -> {
                if (error != null) errors.increment();
                else latencies.recordValue((System.nanoTime() - since) / 1000);
                window.release();
            });
        }
        window.acquireUninterruptibly(inflight);
    }
}
