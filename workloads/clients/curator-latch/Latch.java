import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** A candidate that uses the class LeaderLatch of Apache Curator. */
public final class Latch {
    public static void main(String[] arguments) throws Exception {
        Candidate.run(arguments, Latch::campaign);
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
                LeaderLatch latch = new LeaderLatch(client, "/election", Candidate.HOST)) {
            CountDownLatch resigned = new CountDownLatch(1);
            latch.addListener(new LeaderLatchListener() {
                @Override
                public void isLeader() {
                    String node = latch.getLastPathIsLeader();
                    long sequence = Long.parseLong(node.substring(node.length() - 10));
                    Candidate.lead(sequence + 1).thenAccept(reason -> {
                        if (reason.equals(Candidate.RESIGNED)) {
                            resigned.countDown();
                        }
                    });
                }

                @Override
                public void notLeader() {
                    Candidate.stepDown("the latch called notLeader");
                }
            });
            client.start();
            latch.start();
            resigned.await();
        }
    }
}
