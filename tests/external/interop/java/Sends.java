import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;

/** Sends to a topic in several ways for ever, and prints "ok|failed WAY MILLIS" when a send ends. */
public final class Sends {
    public static void main(String[] args) throws Exception {
        for (int i = 2; i < args.length; i++) {
            String way = args[i];
            DefaultMQProducer producer = new DefaultMQProducer(way);
            producer.setNamesrvAddr(args[0]);
            producer.setInstanceName(way);
            if (way.equals("keyed-polling")) {
                producer.setPollNameServerInterval(5000);
            } else if (way.equals("sync-avoiding")) {
                producer.setSendLatencyFaultEnable(true);
                // Releases before 5.3.3 lack this method.
                producer.getClass().getMethod("setSendMsgMaxTimeoutPerRequest", int.class)
                    .invoke(producer, 1000);
            }
            producer.start();
            new Thread(() -> repeat(producer, args[1], way)).start();
        }
        System.out.println("sending");
    }

    private static void repeat(DefaultMQProducer producer, String topic, String way) {
        SendCallback report = new SendCallback() {
            public void onSuccess(SendResult result) {
                System.out.println("ok " + way + " " + System.currentTimeMillis());
            }

            public void onException(Throwable failure) {
                System.out.println("failed " + way + " " + System.currentTimeMillis());
            }
        };
        for (int key = 0; ; key++) {
            try {
                Thread.sleep(200);
                Message message = new Message(topic, new byte[] {1});
                if (way.equals("async")) {
                    producer.send(message, report);
                } else if (way.startsWith("keyed")) {
                    report.onSuccess(producer.send(
                        message, (queues, m, k) -> queues.get((int) k % queues.size()), key));
                } else {
                    report.onSuccess(producer.send(message));
                }
            } catch (Exception failure) {
                report.onException(failure);
            }
        }
    }
}
