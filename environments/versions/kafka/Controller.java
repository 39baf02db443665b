import java.io.FileReader;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import kafka.tools.StorageTool;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.RaftVoterEndpoint;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.DuplicateVoterException;
import org.apache.kafka.common.errors.VoterNotFoundException;

/**
 * Formats the storage of a KRaft controller if necessary, and starts the controller. The first argument is the
 * properties file. The other arguments are flags of `kafka-storage format`. The log is written to standard output.
 *
 * <p>If the file contains `splitbrain.membership.port`, this local port accepts one command per connection. `join` adds
 * this controller to the voters, and `remove n2` removes the voter 2. The reply is `ok` or an error.
 */
public final class Controller {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.logFile", "System.out");
        if (arguments[0].equals("--version")) {
            Properties build = new Properties();
            build.load(Controller.class.getResourceAsStream("/kafka/kafka-version.properties"));
            System.out.println(build.getProperty("version"));
            return;
        }
        System.setProperty("org.slf4j.simpleLogger.showDateTime", "true");
        System.setProperty("org.slf4j.simpleLogger.dateTimeFormat", "HH:mm:ss.SSS");
        System.setProperty("org.slf4j.simpleLogger.log.org.apache.kafka.clients.admin", "warn");
        List<String> format = new ArrayList<>(List.of("format", "--ignore-formatted", "--config"));
        format.addAll(List.of(arguments));
        if (System.getenv("SPLITBRAIN_GENERATION") != null) {
            // A replacement gets a new directory id, and starts as an observer.
            format.replaceAll(flag -> flag.startsWith("--initial-controllers") ? "--no-initial-controllers" : flag);
        }
        int status = StorageTool.execute(format.toArray(String[]::new), System.out);
        if (status != 0) {
            System.exit(status);
        }
        Properties settings = load(arguments[0]);
        String port = settings.getProperty("splitbrain.membership.port");
        if (port != null) {
            ServerSocket listener = new ServerSocket(Integer.parseInt(port), 0, InetAddress.getLoopbackAddress());
            new Thread(() -> serve(listener, settings), "membership").start();
        }
        kafka.Kafka.main(new String[] {arguments[0]});
    }

    private static void serve(ServerSocket listener, Properties settings) {
        while (true) {
            try (Socket socket = listener.accept()) {
                String command = new Scanner(socket.getInputStream()).nextLine();
                socket.getOutputStream().write(execute(command, settings).getBytes());
            } catch (IOException | RuntimeException error) {
                error.printStackTrace();
            }
        }
    }

    private static String execute(String command, Properties settings) {
        // Each command has a new client, because a client keeps sending its requests to an old leader.
        Admin admin = Admin.create(Map.of(
                "bootstrap.controllers", settings.getProperty("controller.quorum.bootstrap.servers"),
                "request.timeout.ms", 2000,
                "default.api.timeout.ms", 2000));
        try {
            boolean isDone = command.equals("join")
                    ? join(admin, settings)
                    : remove(admin, Integer.parseInt(command.substring("remove n".length())));
            return isDone ? "ok" : "the list of voters does not show the change";
        } catch (Exception error) {
            return error.toString();
        } finally {
            admin.close(Duration.ZERO);
        }
    }

    private static boolean join(Admin admin, Properties settings) throws Exception {
        int id = Integer.parseInt(settings.getProperty("node.id"));
        Properties meta = load(settings.getProperty("log.dirs") + "/meta.properties");
        Uuid directory = Uuid.fromString(meta.getProperty("directory.id"));
        URI listener = URI.create(settings.getProperty("listeners"));
        var endpoint = new RaftVoterEndpoint(listener.getScheme(), listener.getHost(), listener.getPort());
        try {
            admin.addRaftVoter(id, directory, Set.of(endpoint)).all().get();
            return true;
        } catch (ExecutionException error) {
            if (error.getCause() instanceof DuplicateVoterException) {
                return voterDirectory(admin, id).equals(Optional.of(directory));
            }
            throw error;
        }
    }

    private static boolean remove(Admin admin, int id) throws Exception {
        try {
            // The list can show an uncommitted removal. The leader reports a missing voter only after the commit.
            admin.removeRaftVoter(id, voterDirectory(admin, id).orElse(Uuid.randomUuid())).all().get();
            return true;
        } catch (ExecutionException error) {
            if (error.getCause() instanceof VoterNotFoundException) {
                return voterDirectory(admin, id).isEmpty();
            }
            throw error;
        }
    }

    /** Returns the directory id of a voter, or nothing if the controller is not a voter. */
    private static Optional<Uuid> voterDirectory(Admin admin, int id) throws Exception {
        return admin.describeMetadataQuorum().quorumInfo().get().voters().stream()
                .filter(voter -> voter.replicaId() == id)
                .map(voter -> voter.replicaDirectoryId())
                .findFirst();
    }

    private static Properties load(String file) throws IOException {
        try (FileReader reader = new FileReader(file)) {
            Properties properties = new Properties();
            properties.load(reader);
            return properties;
        }
    }
}
