import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.LocalTime;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;

/**
 * A gRPC producer without retries, and a push consumer. It has these commands of Traffic.java:
 * connect, send, stop, failed, missing and counts.
 */
public final class GrpcTraffic {
    private final ClientServiceProvider provider = ClientServiceProvider.loadService();
    private final Set<String> acknowledged = ConcurrentHashMap.newKeySet();
    private final Set<String> consumed = ConcurrentHashMap.newKeySet();
    private final Set<String> failed = ConcurrentHashMap.newKeySet();
    private final Thread sender = new Thread(this::sendUntilStopped);
    private volatile boolean isStopped;
    private Producer producer;
    private String topic;

    public static void main(String[] args) {
        PrintStream answers = System.out;
        System.setOut(System.err);
        GrpcTraffic traffic = new GrpcTraffic();
        try (BufferedReader commands = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = commands.readLine()) != null; ) {
                List<String> lines = traffic.run(line.split(" "));
                answers.println("ok " + lines.size());
                lines.forEach(answers::println);
            }
        } catch (Exception failure) {
            failure.printStackTrace();
        }
        System.exit(0);
    }

    private List<String> run(String[] words) throws Exception {
        List<String> lines = List.of();
        switch (words[0]) {
            case "connect" -> connect(words[1], words[2]);
            case "send" -> sender.start();
            case "stop" -> {
                isStopped = true;
                sender.join();
            }
            case "failed" -> lines = List.copyOf(failed);
            case "missing" -> lines = acknowledged.stream().filter(body -> !consumed.contains(body)).toList();
            case "counts" -> lines = List.of("gRPC: " + acknowledged.size() + " acknowledged, "
                + failed.size() + " failed, " + consumed.size() + " consumed");
            default -> throw new IllegalArgumentException(words[0]);
        }
        return lines;
    }

    private void connect(String proxy, String name) throws Exception {
        topic = name;
        ClientConfiguration settings = ClientConfiguration.newBuilder()
            .setEndpoints(proxy)
            .enableSsl(false)
            .setRequestTimeout(Duration.ofSeconds(20))
            .build();
        provider.newPushConsumerBuilder()
            .setClientConfiguration(settings)
            .setConsumerGroup("grpc")
            .setConsumptionThreadCount(1)
            .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL))
            .setMessageListener(message -> {
                consumed.add(StandardCharsets.UTF_8.decode(message.getBody()).toString());
                return ConsumeResult.SUCCESS;
            })
            .build();
        producer = provider.newProducerBuilder()
            .setClientConfiguration(settings)
            .setTopics(topic)
            .setMaxAttempts(1)
            .build();
        for (int number = 0; consumed.isEmpty(); number++) {
            send("first " + number);
        }
    }

    private void sendUntilStopped() {
        for (int number = 0; !isStopped; number++) {
            try {
                send("grpc " + number);
            } catch (Exception failure) {
                failed.add("grpc " + number + ": " + LocalTime.now() + " " + failure.toString().split("\n")[0]);
            }
        }
    }

    private void send(String body) throws Exception {
        Thread.sleep(200);
        producer.send(provider.newMessageBuilder().setTopic(topic).setBody(body.getBytes()).build());
        acknowledged.add(body);
    }
}
