import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PopCallback;
import org.apache.rocketmq.client.consumer.PopResult;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.impl.MQClientManager;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.header.PopMessageRequestHeader;

/**
 * Clients of 5.x that leave messages on a drained broker. Takes commands as Shell.java does.
 *
 * <pre>
 *   connect NS TOPIC       starts a producer
 *   consume GROUP MODE     starts a consumer that pulls or pops
 *   stream                 sends by the route, until "stop"
 *   pin BROKER             sends a timed message to this broker every two seconds, until "stop"
 *   flood BROKER           sends ten messages a second to this broker, until "stop"
 *   stop                   a line for each send that has failed
 *   open COUNT             opens transactions, and ends their producer before the commits
 *   recover                starts a producer that commits those transactions when a broker checks them
 *   timed BROKER COUNT     sends messages of which one is due every ten seconds
 *   steady BROKER SECONDS  sends messages of which ten are due in each of the next seconds, half of them by delay level
 *   light BROKER QUEUE     sends a message that also goes to a light message queue
 *   pop BROKER ADDR GROUP  pops a message for eight seconds, and does not acknowledge it
 *   received               the number of different messages that the consumers have got
 *   missing                the acknowledged or committed messages that they have not got
 * </pre>
 */
public final class Leftovers {
    private static final int TIMEOUT_MS = 20_000;

    private final AtomicInteger numbers = new AtomicInteger();
    private final Set<String> promised = ConcurrentHashMap.newKeySet();
    private final Set<String> received = ConcurrentHashMap.newKeySet();
    private final List<String> failures = new CopyOnWriteArrayList<>();
    private String servers;
    private String topic;
    private DefaultMQProducer producer;
    private ScheduledExecutorService sender;

    private interface Send {
        SendResult of(Message message) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        PrintStream answers = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        Leftovers clients = new Leftovers();
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try {
            for (String line; (line = commands.readLine()) != null; ) {
                List<String> lines = clients.run(line.split(" "));
                answers.println("ok " + lines.size());
                lines.forEach(answers::println);
            }
        } catch (Exception failure) {
            failure.printStackTrace();
        }
        // The clients' threads would keep the JVM alive.
        System.exit(0);
    }

    private List<String> run(String[] words) throws Exception {
        switch (words[0]) {
            case "connect" -> {
                servers = words[1];
                topic = words[2];
                producer = new DefaultMQProducer("sender");
                start(producer, "sender");
            }
            case "consume" -> consume(words[1], words[2].equals("pop"));
            case "stream" -> repeat(50, producer::send);
            case "pin" -> repeat(2000, message -> sendTimed(message, words[1], 3600));
            case "flood" -> repeat(100, message -> producer.send(message, new MessageQueue(topic, words[1], 0)));
            case "stop" -> {
                sender.close();
                return failures;
            }
            case "open" -> {
                TransactionMQProducer first = transactional("first");
                for (int i = 0; i < Integer.parseInt(words[1]); i++) {
                    send(message -> first.sendMessageInTransaction(message, null));
                }
                first.shutdown();
            }
            case "recover" -> transactional("second");
            case "timed" -> {
                for (int i = 1; i <= Integer.parseInt(words[2]); i++) {
                    int seconds = 10 * i;
                    send(message -> sendTimed(message, words[1], seconds));
                }
            }
            case "steady" -> sendSteady(words[1], Integer.parseInt(words[2]));
            case "light" -> send(message -> {
                MessageAccessor.putProperty(message, MessageConst.PROPERTY_INNER_MULTI_DISPATCH, words[2]);
                return producer.send(message, new MessageQueue(topic, words[1], 0));
            });
            case "pop" -> {
                return List.of(pop(words[1], words[2], words[3]).getPopStatus().name());
            }
            case "received" -> {
                return List.of(String.valueOf(received.size()));
            }
            case "missing" -> {
                return promised.stream().filter(body -> !received.contains(body)).toList();
            }
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        }
        return List.of();
    }

    private void configure(ClientConfig client, String name) {
        client.setNamesrvAddr(servers);
        client.setInstanceName(name);
        client.setPollNameServerInterval(1000);
        client.setHeartbeatBrokerInterval(1000);
        client.setMqClientApiTimeout(TIMEOUT_MS);
    }

    private void start(DefaultMQProducer client, String name) throws Exception {
        configure(client, name);
        client.setSendMsgTimeout(TIMEOUT_MS);
        client.setRetryTimesWhenSendFailed(0);
        client.setTopics(List.of(topic));
        client.start();
    }

    private void consume(String group, boolean pops) throws Exception {
        var consumer = new DefaultMQPushConsumer(group);
        configure(consumer, group);
        consumer.setClientRebalance(!pops);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, _) -> {
            messages.forEach(message -> received.add(new String(message.getBody(), StandardCharsets.UTF_8)));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }

    /** Its local transactions succeed, but it commits them only when a broker asks. */
    private TransactionMQProducer transactional(String name) throws Exception {
        var client = new TransactionMQProducer("transactions");
        client.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
                return LocalTransactionState.UNKNOW;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        start(client, name);
        return client;
    }

    private void send(Send send) throws Exception {
        String body = "message-" + numbers.incrementAndGet();
        SendStatus status = send.of(new Message(topic, body.getBytes(StandardCharsets.UTF_8))).getSendStatus();
        if (status != SendStatus.SEND_OK) {
            throw new IllegalStateException(body + ": " + status);
        }
        promised.add(body);
    }

    private SendResult sendTimed(Message message, String broker, int seconds) throws Exception {
        message.setDelayTimeSec(seconds);
        return producer.send(message, new MessageQueue(topic, broker, 0));
    }

    /** Sends on many threads, because one cannot stay ahead of the deliveries on a busy machine. */
    private void sendSteady(String broker, int seconds) throws Exception {
        long startMs = System.currentTimeMillis();
        var sends = IntStream.range(0, 10 * seconds).<Callable<Void>>mapToObj(i -> () -> {
            int delay = 1 + (int) Math.max(0, startMs + 100L * i - System.currentTimeMillis()) / 1000;
            send(message -> i % 2 == 0 ? sendDelayed(message, broker, delay) : sendTimed(message, broker, delay));
            return null;
        });
        try (var threads = Executors.newFixedThreadPool(32)) {
            for (var result : threads.invokeAll(sends.toList())) {
                result.get();
            }
        }
    }

    private SendResult sendDelayed(Message message, String broker, int level) throws Exception {
        message.setDelayTimeLevel(level);
        return producer.send(message, new MessageQueue(topic, broker, 0));
    }

    private void repeat(int pauseMs, Send send) {
        sender = Executors.newSingleThreadScheduledExecutor();
        sender.scheduleWithFixedDelay(() -> {
            try {
                send(send);
            } catch (Exception failure) {
                failures.add(failure.toString().replace('\n', ' '));
            }
        }, 0, pauseMs, TimeUnit.MILLISECONDS);
    }

    private PopResult pop(String broker, String address, String group) throws Exception {
        var header = new PopMessageRequestHeader();
        header.setConsumerGroup(group);
        header.setTopic(topic);
        header.setQueueId(-1);
        header.setMaxMsgNums(1);
        header.setInvisibleTime(8000);
        header.setBornTime(System.currentTimeMillis());
        var result = new CompletableFuture<PopResult>();
        var api = MQClientManager.getInstance().getOrCreateMQClientInstance(producer).getMQClientAPIImpl();
        api.popMessageAsync(broker, address, header, TIMEOUT_MS, new PopCallback() {
            @Override
            public void onSuccess(PopResult popped) {
                result.complete(popped);
            }

            @Override
            public void onException(Throwable failure) {
                result.completeExceptionally(failure);
            }
        });
        return result.get();
    }
}
