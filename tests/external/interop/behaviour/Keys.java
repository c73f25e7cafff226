import java.util.Arrays;
import java.util.List;
import java.util.TreeSet;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;
import org.apache.rocketmq.tools.command.CommandUtil;

/**
 * Sends by key and consumes with the Java client, as mod.rs describes. It also prints a line
 * "cluster NAME [BROKER, ...]" with the order in which mqadmin writes an orderTopicConf.
 */
public final class Keys {
    private static final int MEMBERS = 3;
    private static final int TIMEOUT_MS = 30_000;

    private Keys() {
    }

    public static void main(String[] args) throws Exception {
        // The client's threads would keep the JVM alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        String server = args[0];
        String run = args[1];
        List<String> topics = Arrays.asList(args).subList(3, args.length);
        send(server, run, Integer.parseInt(args[2]), topics);
        printClusters(server);
        for (int member = 0; member < MEMBERS; member++) {
            DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(run + "-" + member);
            consumer.setNamesrvAddr(server);
            for (String topic : topics) {
                consumer.subscribe(topic, "*");
            }
            consumer.registerMessageListener(
                (MessageListenerConcurrently) (messages, context) -> ConsumeConcurrentlyStatus.CONSUME_SUCCESS);
            consumer.start();
        }
        System.out.println("consuming");
    }

    private static void send(String server, String run, int keys, List<String> topics) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer(run);
        producer.setNamesrvAddr(server);
        producer.setMqClientApiTimeout(TIMEOUT_MS);
        producer.setSendMsgTimeout(TIMEOUT_MS);
        producer.start();
        for (String topic : topics) {
            for (int number = 0; number < keys; number++) {
                String key = Integer.toString(number);
                producer.send(new Message(topic, key.getBytes()), new SelectMessageQueueByHash(), key);
            }
        }
    }

    private static void printClusters(String server) throws Exception {
        DefaultMQAdminExt admin = new DefaultMQAdminExt(TIMEOUT_MS);
        admin.setNamesrvAddr(server);
        admin.start();
        for (String cluster : new TreeSet<>(admin.examineBrokerClusterInfo().getClusterAddrTable().keySet())) {
            System.out.println("cluster " + cluster + " " + CommandUtil.fetchBrokerNameByClusterName(admin, cluster));
        }
    }
}
