import java.time.Duration;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** Writes to the topic `numbers`. */
public class KafkaWriter extends Writer {
    private static final Map<String, Object> SETTINGS = Map.of("bootstrap.servers", "kafka:9092");

    private final KafkaProducer<Integer, Integer> producer =
        new KafkaProducer<>(SETTINGS, new IntegerSerializer(), new IntegerSerializer());

    @Override
    void write(int number) throws Exception {
        producer.send(new ProducerRecord<>("numbers", number, number)).get();
    }

    @Override
    Set<Integer> read() {
        var consumer = new KafkaConsumer<>(SETTINGS, new IntegerDeserializer(), new IntegerDeserializer());
        var partitions = consumer.partitionsFor("numbers").stream()
            .map(partition -> new TopicPartition("numbers", partition.partition()))
            .toList();
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
        var ends = consumer.endOffsets(partitions);
        Set<Integer> numbers = new HashSet<>();
        while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> numbers.add(record.value()));
        }
        return numbers;
    }

    public static void main(String[] arguments) throws Exception {
        new KafkaWriter().run(arguments[0]);
    }
}
