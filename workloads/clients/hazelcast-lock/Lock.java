import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.hazelcast.client.HazelcastClient;
import com.hazelcast.client.config.ClientConfig;
import com.hazelcast.core.HazelcastInstance;
import com.hazelcast.cp.lock.FencedLock;
import java.util.concurrent.CompletableFuture;

/** A candidate that uses the class FencedLock of Hazelcast's CP subsystem. */
public final class Lock {
    public static void main(String[] arguments) throws Exception {
        Candidate.run(arguments, Lock::campaign);
    }

    private static void campaign() throws Exception {
        ClientConfig config = new ClientConfig();
        config.getNetworkConfig().setAddresses(Candidate.servers(5701));
        // With the default of 60 s, a client would use an unreachable member for longer than its session lasts.
        config.setProperty("hazelcast.client.heartbeat.interval", "500");
        config.setProperty("hazelcast.client.heartbeat.timeout", "2000");
        config.getConnectionStrategyConfig().getConnectionRetryConfig().setMaxBackoffMillis(1000);
        HazelcastInstance client = HazelcastClient.newHazelcastClient(config);
        try {
            FencedLock lock = client.getCPSubsystem().getLock("leader");
            CompletableFuture<String> ended = Candidate.lead(lock.lockAndGetFence());
            // The lock has no listener. Only a request of the owning thread detects that the session has ended.
            int interval = Candidate.millis("CHECK_INTERVAL_MS");
            while (ended.copy().completeOnTimeout(null, interval, MILLISECONDS).get() == null) {
                lock.getFence();
            }
            lock.unlock();
        } finally {
            Candidate.stepDown("getFence has failed");
            client.shutdown();
        }
    }
}
