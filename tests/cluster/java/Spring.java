import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.messaging.handler.annotation.Payload;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.util.backoff.FixedBackOff;

/**
 * A Spring Kafka application that writes and reads dead letters. Arguments: the brokers, and a topic T.
 *
 * <p>Two groups fail every record of T, and a third prints the letters of T-troupe. It exits when its input closes.
 */
@EnableKafka
public class Spring {
    /** The error handler publishes to T-dlt. */
    @KafkaListener(topics = "${topic}", groupId = "${topic}-plain")
    public void fail(String value) {
        throw new IllegalStateException("no stock");
    }

    /** Publishes to T-retry and then to T-dlt, with other header names. */
    @RetryableTopic(attempts = "2", backOff = @BackOff(delay = 1), autoCreateTopics = "false", autoStartDltHandler = "false")
    @KafkaListener(topics = "${topic}", groupId = "${topic}-retrying")
    public void failWithRetryTopic(String value) {
        fail(value);
    }

    @KafkaListener(topics = "${topic}-troupe", groupId = "${topic}-reader")
    public void print(
            @Payload String value,
            @Header(KafkaHeaders.RECEIVED_KEY) String key,
            @Header("tenant") String tenant,
            @Header(KafkaHeaders.DLT_ORIGINAL_TOPIC) String topic,
            @Header(KafkaHeaders.DLT_ORIGINAL_PARTITION) int partition,
            @Header(KafkaHeaders.DLT_ORIGINAL_OFFSET) long offset,
            @Header(KafkaHeaders.DLT_ORIGINAL_TIMESTAMP) long timestamp,
            @Header(KafkaHeaders.DLT_ORIGINAL_TIMESTAMP_TYPE) String timestampType,
            @Header(KafkaHeaders.DLT_ORIGINAL_CONSUMER_GROUP) String group,
            @Header(KafkaHeaders.DLT_EXCEPTION_MESSAGE) String reason) {
        System.out.printf("%s %s %s %s-%d@%d %d %s %s %s%n",
                key, value, tenant, topic, partition, offset, timestamp, timestampType, group, reason);
    }

    public static void main(String[] arguments) throws Exception {
        System.setProperty("topic", arguments[1]);
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "auto.offset.reset", "earliest");
        var template = new KafkaTemplate<>(
                new DefaultKafkaProducerFactory<>(config, new StringSerializer(), new StringSerializer()));
        var containers = new ConcurrentKafkaListenerContainerFactory<String, String>();
        containers.setConsumerFactory(
                new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer()));
        containers.setCommonErrorHandler(
                new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 0)));
        var context = new AnnotationConfigApplicationContext();
        context.registerBean("kafkaTemplate", KafkaTemplate.class, () -> template);
        context.registerBean("kafkaListenerContainerFactory", ConcurrentKafkaListenerContainerFactory.class, () -> containers);
        context.register(ThreadPoolTaskScheduler.class, Spring.class);
        context.refresh();
        System.in.readAllBytes();
        System.exit(0);
    }
}
