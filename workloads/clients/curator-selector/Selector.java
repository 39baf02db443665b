import java.util.Comparator;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** A candidate that uses the class LeaderSelector of Apache Curator. */
public final class Selector extends LeaderSelectorListenerAdapter {
    private static final String PATH = "/election";

    public static void main(String[] arguments) throws Exception {
        Candidate.run(arguments, Selector::campaign);
    }

    private static void campaign() throws Exception {
        CuratorFrameworkFactory.Builder settings = CuratorFrameworkFactory.builder()
                .connectString(String.join(",", Candidate.servers(2181)))
                .sessionTimeoutMs(Candidate.millis("SESSION_TIMEOUT_MS"))
                .connectionTimeoutMs(Candidate.millis("SESSION_TIMEOUT_MS"))
                .retryPolicy(new ExponentialBackoffRetry(1000, 3))
                // ZooKeeper deletes an empty container node. The sequence numbers would then start at 0 again.
                .dontUseContainerParents();
        try (CuratorFramework client = settings.build();
                LeaderSelector selector = new LeaderSelector(client, PATH, new Selector())) {
            selector.autoRequeue();
            client.start();
            selector.start();
            new CountDownLatch(1).await();
        }
    }

    /** The base class interrupts this method when the connection is SUSPENDED or LOST. */
    @Override
    public void takeLeadership(CuratorFramework client) throws Exception {
        // The selector does not return its node. The leader owns the node with the lowest sequence number.
        String node = client.getChildren().forPath(PATH).stream().min(Comparator.comparing(Selector::sequence)).get();
        long owner = client.checkExists().forPath(PATH + "/" + node).getEphemeralOwner();
        if (owner != client.getZookeeperClient().getZooKeeper().getSessionId()) {
            throw new IllegalStateException("the session does not own the first node " + node);
        }
        try {
            Candidate.lead(sequence(node) + 1).get();
        } finally {
            Candidate.stepDown("takeLeadership was interrupted");
        }
    }

    private static long sequence(String node) {
        return Long.parseLong(node.substring(node.length() - 10));
    }
}
