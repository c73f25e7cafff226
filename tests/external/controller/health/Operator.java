import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * mqadmin and producers in one JVM, with the protocol of Shell.java.
 *
 * <pre>
 *   admin ARGS...       the output of mqadmin
 *   send NS TOPIC...    sends to each writable queue, without retries; a line for each failure
 * </pre>
 */
public final class Operator {
    private static final int TIMEOUT_MS = 15_000;
    private static final Map<String, DefaultMQProducer> PRODUCERS = new HashMap<>();

    public static void main(String[] args) throws Exception {
        PrintStream responses = System.out;
        for (Scanner commands = new Scanner(System.in); commands.hasNextLine(); ) {
            String[] words = commands.nextLine().split(" ");
            ByteArrayOutputStream output = new ByteArrayOutputStream();
            System.setOut(new PrintStream(output, true));
            System.setErr(System.out);
            if (words[0].equals("admin")) {
                MQAdminStartup.main0(Arrays.copyOfRange(words, 1, words.length), null);
            } else {
                DefaultMQProducer producer = producerFor(words[1]);
                output.reset();
                Arrays.stream(words).skip(2).forEach(topic -> send(producer, topic));
            }
            List<String> lines = output.toString().lines().toList();
            responses.println("ok " + lines.size());
            lines.forEach(responses::println);
        }
        System.exit(0);
    }

    private static DefaultMQProducer producerFor(String server) throws Exception {
        if (!PRODUCERS.containsKey(server)) {
            DefaultMQProducer producer = new DefaultMQProducer("probe");
            producer.setNamesrvAddr(server);
            producer.setInstanceName(server);
            producer.setSendMsgTimeout(TIMEOUT_MS);
            producer.setMqClientApiTimeout(TIMEOUT_MS);
            producer.start();
            PRODUCERS.put(server, producer);
        }
        return PRODUCERS.get(server);
    }

    /** The route is read anew. Listing its queues fails if the topic has no writable queue. */
    @SuppressWarnings("deprecation")
    private static void send(DefaultMQProducer producer, String topic) {
        try {
            producer.getDefaultMQProducerImpl().getMqClientFactory()
                .updateTopicRouteInfoFromNameServer(topic);
            for (MessageQueue queue : producer.fetchPublishMessageQueues(topic)) {
                producer.send(new Message(topic, new byte[] {1}), queue);
            }
        } catch (Exception failure) {
            System.out.println(topic + ": " + failure.toString().replace('\n', ' '));
        }
    }
}
