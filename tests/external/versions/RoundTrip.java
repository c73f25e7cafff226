import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;

/** Sends a message, and prints those of the topic. It uses only what every release since 4.2.0 has. */
@SuppressWarnings("deprecation")
public class RoundTrip {
    public static void main(String[] args) throws Exception {
        String topic = args[0];
        DefaultMQProducer producer = new DefaultMQProducer("producers");
        producer.start();
        producer.send(new Message(topic, args[1].getBytes("UTF-8")), 30_000);
        DefaultMQPullConsumer consumer = new DefaultMQPullConsumer("consumers");
        consumer.start();
        for (MessageQueue queue : consumer.fetchSubscribeMessageQueues(topic)) {
            for (Message message : consumer.pullBlockIfNotFound(queue, "*", 0, 1).getMsgFoundList()) {
                System.out.println("received " + new String(message.getBody(), "UTF-8"));
            }
        }
        System.exit(0);
    }
}
