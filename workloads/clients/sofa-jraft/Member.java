import com.alipay.sofa.jraft.Closure;
import com.alipay.sofa.jraft.Iterator;
import com.alipay.sofa.jraft.Node;
import com.alipay.sofa.jraft.RaftGroupService;
import com.alipay.sofa.jraft.Status;
import com.alipay.sofa.jraft.conf.Configuration;
import com.alipay.sofa.jraft.core.StateMachineAdapter;
import com.alipay.sofa.jraft.entity.PeerId;
import com.alipay.sofa.jraft.entity.Task;
import com.alipay.sofa.jraft.option.NodeOptions;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** A member that replicates a register with SOFAJRaft. The log is in RocksDB, and is never compacted. */
public final class Member extends StateMachineAdapter {
    private final AtomicLong value = new AtomicLong();

    /** Result of one command. The library calls the method {@code run} only after an error. */
    private static final class Result extends CompletableFuture<Long> implements Closure {
        @Override
        public void run(Status status) {
            completeExceptionally(new IOException(status.toString()));
        }
    }

    public static void main(String[] arguments) throws IOException {
        Candidate.run(arguments, Member::serve);
    }

    private static void serve() throws Exception {
        var members = Candidate.members();
        NodeOptions options = new NodeOptions();
        options.setInitialConf(new Configuration(members.values().stream().map(ip -> new PeerId(ip, 7000)).toList()));
        options.setElectionTimeoutMs(Candidate.millis("ELECTION_TIMEOUT_MS"));
        options.setLogUri("log");
        options.setRaftMetaUri("meta");
        options.setFsm(new Member());
        Node node = new RaftGroupService("splitbrain", new PeerId(members.get(Candidate.HOST), 7000), options).start();
        Candidate.serveRegister(command -> {
            Result result = new Result();
            node.apply(new Task(ByteBuffer.wrap(command), result));
            return result.get(1, TimeUnit.SECONDS);
        });
        Thread.currentThread().join();
    }

    @Override
    public void onApply(Iterator entries) {
        for (; entries.hasNext(); entries.next()) {
            long previous = Candidate.apply(entries.getData().duplicate(), value);
            if (entries.done() instanceof Result result) {
                result.complete(previous);
            }
        }
    }

    @Override
    public void onLeaderStart(long term) {
        Candidate.lead(term);
    }

    @Override
    public void onLeaderStop(Status status) {
        Candidate.stepDown(status.toString());
    }
}
