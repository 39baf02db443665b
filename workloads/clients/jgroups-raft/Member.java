import java.io.DataInput;
import java.io.DataOutput;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.jgroups.JChannel;
import org.jgroups.protocols.*;
import org.jgroups.protocols.pbcast.*;
import org.jgroups.protocols.raft.*;
import org.jgroups.raft.StateMachine;

/** A member that replicates a register with jgroups-raft. The log is in files. */
public final class Member implements StateMachine {
    private final AtomicLong value = new AtomicLong();

    public static void main(String[] arguments) throws IOException {
        Candidate.run(arguments, Member::serve);
    }

    private static void serve() throws Exception {
        int timeout = Candidate.millis("FAILURE_TIMEOUT_MS");
        var members = Candidate.members();
        RAFT raft = new RAFT().members(members.keySet()).raftId(Candidate.HOST).stateMachine(new Member())
                .logClass(FileBasedLog.class.getName());
        // The method logDir would need version 1.0.14.
        raft.setValue("log_dir", ".");
        raft.logUseFsync(true);
        raft.addRoleListener(role -> {
            Candidate.stepDown("became " + role);
            // The library has no call that returns the leader together with the term.
            long term = raft.currentTerm();
            if (role == Role.Leader && raft.isLeader() && term == raft.currentTerm()) {
                Candidate.lead(term);
            }
        });
        TCP tcp = new TCP().setBindAddress(InetAddress.getByName(members.get(Candidate.HOST))).setBindPort(7000);
        tcp.setPortRange(0);
        var addresses = members.values().stream().map(ip -> new InetSocketAddress(ip, 7000)).toList();
        // The channel is not closed, because it runs until the process ends.
        new JChannel(
                tcp, new TCPPING().initialHosts(addresses).portRange(0),
                new MERGE3().setMinInterval(timeout / 2).setMaxInterval(timeout),
                new FD_ALL3().setTimeout(timeout).setInterval(timeout / 4), new VERIFY_SUSPECT2().setTimeout(500),
                new NAKACK2().useMcastXmit(false), new UNICAST3(), new STABLE(), new NO_DUPES(),
                new GMS().setJoinTimeout(1000), new FRAG4(),
                System.getenv("PRE_VOTE").equals("true") ? new ELECTION2() : new ELECTION(), raft)
                .name(Candidate.HOST).connect("splitbrain");
        Candidate.serveRegister(
                command -> ByteBuffer.wrap(raft.set(command, 0, command.length, 1, TimeUnit.SECONDS)).getLong());
        Thread.currentThread().join();
    }

    @Override
    public byte[] apply(byte[] data, int offset, int length, boolean isResponseNeeded) {
        return ByteBuffer.allocate(8).putLong(Candidate.apply(ByteBuffer.wrap(data, offset, length), value)).array();
    }

    @Override
    public void readContentFrom(DataInput snapshot) throws IOException {
        value.set(snapshot.readLong());
    }

    @Override
    public void writeContentTo(DataOutput snapshot) throws IOException {
        snapshot.writeLong(value.get());
    }
}
