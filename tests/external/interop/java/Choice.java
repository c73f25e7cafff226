import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.impl.producer.DefaultMQProducerImpl;
import org.apache.rocketmq.client.impl.producer.TopicPublishInfo;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * Prints the queues that a producer of 5.x chooses, and where it would send to them. Arguments: the
 * NameServer, then topics. For each queue there is a line "queue TOPIC BROKER ID ADDRESS".
 */
public final class Choice {
    private Choice() {
    }

    @SuppressWarnings("deprecation")
    public static void main(String[] args) throws Exception {
        // The client's threads would keep the JVM alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        DefaultMQProducer producer = new DefaultMQProducer("choice");
        producer.setNamesrvAddr(args[0]);
        producer.setMqClientApiTimeout(30_000);
        DefaultMQProducerImpl inner = producer.getDefaultMQProducerImpl();
        // The instance is not started, so it sends nothing to the brokers, which do not exist.
        MQClientInstance client = new MQClientInstance(producer, 0, "choice");
        client.getMQClientAPIImpl().start();
        client.registerProducer("choice", inner);
        for (int i = 1; i < args.length; i++) {
            String topic = args[i];
            try {
                client.updateTopicRouteInfoFromNameServer(topic);
            } catch (NumberFormatException | ArrayIndexOutOfBoundsException unreadable) {
                continue;
            }
            TopicPublishInfo info = inner.getTopicPublishInfoTable().get(topic);
            for (MessageQueue queue : info.getMessageQueueList()) {
                String broker = client.getBrokerNameFromMessageQueue(queue);
                System.out.println("queue " + topic + " " + broker + " " + queue.getQueueId() + " "
                    + client.findBrokerAddressInPublish(broker));
            }
        }
        System.exit(0);
    }
}
