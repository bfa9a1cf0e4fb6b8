import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.LongAdder;
import org.HdrHistogram.AtomicHistogram;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Load for Kafka. It keeps running to stay warm, and answers lines: `retain MS` or `PRODUCERS INFLIGHT SECONDS`. */
public class Load {
    static final String TOPIC = "versus";
    static final int PARTITIONS = 8;
    static final ProducerRecord<byte[], byte[]> RECORD = new ProducerRecord<>(TOPIC, new byte[1024]);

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
                    producer.send(new ProducerRecord<>(TOPIC, partition, null, RECORD.value())).get();
                }
                producers.add(producer);
            }
            measure(producers.subList(0, count), Integer.parseInt(words[1]), Double.parseDouble(words[2]));
        }
    }

    static void measure(List<Producer<byte[], byte[]>> producers, int inflight, double seconds) throws Exception {
        var latencies = new AtomicHistogram(TimeUnit.HOURS.toMicros(1), 3);
        var errors = new LongAdder();
        var threads = Executors.newCachedThreadPool();
        long start = System.nanoTime();
        var running = producers.stream().map(producer -> threads.submit(() -> {
            var window = new Semaphore(inflight);
            while (System.nanoTime() - start < seconds * 1e9) {
                window.acquireUninterruptibly();
                long since = System.nanoTime();
                producer.send(RECORD, (stored, error) -> {
                    if (error == null) latencies.recordValue((System.nanoTime() - since) / 1000);
                    else errors.increment();
                    window.release();
                });
            }
            window.acquireUninterruptibly(inflight);
        })).toList();
        threads.shutdown();
        for (var each : running) each.get();
        double took = (System.nanoTime() - start) / 1e9;
        System.out.printf(Locale.ROOT, "{\"acked\":%d,\"errors\":%d,\"seconds\":%f,\"p99_us\":%d}%n",
                latencies.getTotalCount(), errors.sum(), took, latencies.getValueAtPercentile(99));
    }
}
