import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.Map;
import java.util.TreeMap;
import org.apache.rocketmq.broker.BrokerController;
import org.apache.rocketmq.container.BrokerContainer;
import org.apache.rocketmq.container.BrokerContainerConfig;
import org.apache.rocketmq.container.BrokerContainerStartup;
import org.apache.rocketmq.remoting.netty.NettyClientConfig;
import org.apache.rocketmq.remoting.netty.NettyServerConfig;
import org.apache.rocketmq.remoting.protocol.RemotingSerializable;

/**
 * Starts a BrokerContainer as its own main class does. Keeps the broker list of each of its brokers in
 * tables.json, and removes the broker on port PORT once the file remove-PORT exists.
 */
public final class Container {
    public static void main(String[] args) throws Exception {
        var config = new BrokerContainerConfig();
        var server = new NettyServerConfig();
        var client = new NettyClientConfig();
        BrokerContainerStartup.parseCmdLineToConfig(args, config, server, client);
        BrokerContainer container = BrokerContainerStartup.createBrokerContainer(config, server, client);
        BrokerContainerStartup.createAndStartBrokers(BrokerContainerStartup.startBrokerContainer(container));
        while (true) {
            Map<String, Object> tables = new TreeMap<>();
            for (BrokerController broker : container.getBrokerControllers()) {
                if (Files.exists(Path.of("remove-" + broker.getBrokerConfig().getListenPort()))) {
                    container.removeBroker(broker.getBrokerIdentity());
                } else {
                    tables.put(broker.getBrokerAddr(), addressesKnownTo(broker));
                }
            }
            Path file = Files.write(Path.of("tables.new"), RemotingSerializable.encode(tables));
            Files.move(file, Path.of("tables.json"), StandardCopyOption.ATOMIC_MOVE);
            Thread.sleep(500);
        }
    }

    /** The keys have the form NAME/ID. */
    private static Map<String, String> addressesKnownTo(BrokerController broker) {
        Map<String, String> addresses = new TreeMap<>();
        broker.getBrokerOuterAPI().getClientMetadata().getBrokerAddrTable().forEach(
            (name, members) -> members.forEach((id, address) -> addresses.put(name + "/" + id, address)));
        return addresses;
    }
}
