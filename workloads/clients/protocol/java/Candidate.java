import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.time.LocalTime;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Implements the candidate protocol for candidates in Java 17 or later. workloads/examples/PROTOCOL.md describes the
 * protocol. The class needs no other library.
 *
 * <p>Write a function that takes part in the election once, and pass it to {@link #run}. The function calls
 * {@link #lead} when it is elected, and {@link #stepDown} when it loses the leadership. This class answers all requests
 * and writes to the storage. It supports the workloads leadership, sequence and jobs, and the workload register
 * after {@link #serveRegister}.
 *
 * <p>One lock protects the state and standard output, so the output lines have the same order as the state changes. A
 * write checks only this local state, because a check at the servers would hide errors of the election.
 */
public final class Candidate {
    /** Host name of this candidate. */
    public static final String HOST = variable("SPLITBRAIN_HOST");
    /** Reason for the end of a reign after a resign request. */
    public static final String RESIGNED = "resigned";

    /** One attempt to become the leader. */
    public interface Campaign {
        void run() throws Exception;
    }

    /**
     * Returns the addresses of the servers as "ip:port". For the n-th candidate, the list starts with the n-th server.
     * The process exits if there are no servers.
     */
    public static List<String> servers(int port) {
        if (variable("SPLITBRAIN_SERVERS").isEmpty()) {
            System.err.println("no servers: add --servers, or set SPLITBRAIN_SERVERS=s1=IP");
            Runtime.getRuntime().halt(2);
        }
        List<String> found = new ArrayList<>();
        for (String entry : variable("SPLITBRAIN_SERVERS").split(",")) {
            found.add(entry.substring(entry.indexOf('=') + 1) + ":" + port);
        }
        List<String> names = List.of(variable("SPLITBRAIN_CANDIDATES").replaceAll("=[^,]*", "").split(","));
        Collections.rotate(found, -Math.max(0, names.indexOf(HOST)));
        return found;
    }

    /** Returns the value of an environment variable that contains milliseconds, or 0 if it is not set. */
    public static int millis(String name) {
        return Integer.parseInt("0" + variable(name));
    }

    /**
     * Starts a reign. The token is its epoch and its fencing token, or 0 if the election has no such number.
     *
     * <p>The returned future completes with a reason when the reign ends, after {@link #stepDown} or after a resign
     * request. The caller then releases its lock at the servers.
     */
    public static synchronized CompletableFuture<String> lead(long token) {
        stepDown("elected again");
        reign = new Reign(++reigns, token);
        OUT.println("{\"event\":\"elected\"," + reign.fields + "}");
        return reign.ended;
    }

    /** Ends the current reign. Has no effect if the candidate does not lead. */
    public static synchronized void stepDown(String reason) {
        Reign old = reign;
        if (old != null) {
            reign = null;
            OUT.println("{\"event\":\"deposed\",\"reign\":" + old.number + ",\"why\":" + quote(reason) + "}");
            old.ended.complete(reason);
        }
    }

    /**
     * Calls the campaign repeatedly, and answers requests until standard input ends. Never returns.
     *
     * <p>The reign ends when the campaign returns or throws an exception. With the arguments "--version
     * GROUP:ARTIFACT", the program only prints the version of this jar.
     */
    public static void run(String[] arguments, Campaign campaign) throws IOException {
        if (arguments.length == 2 && arguments[0].equals("--version")) {
            printVersion(arguments[1]);
        }
        System.setOut(System.err); // Some libraries write their log to standard output.
        OUT.println("{\"event\":\"ready\"}");
        ExecutorService threads = Executors.newCachedThreadPool();
        threads.execute(() -> repeat(campaign));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            Map<String, String> request = parse(line);
            if (request.getOrDefault("id", "").matches("\\d+") && request.containsKey("op")) {
                threads.execute(() -> answer(request));
            } else {
                System.err.println("ignored an invalid request: " + quote(line));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    /** Returns the names and IP addresses of all members of a replicated register. */
    public static Map<String, String> members() {
        Map<String, String> members = new TreeMap<>();
        for (String entry : variable("SPLITBRAIN_CANDIDATES").split(",")) {
            members.put(entry.split("=")[0], entry.split("=")[1]);
        }
        return members;
    }

    /** Replicates a command, and returns the result of {@link #apply}. */
    public interface Register {
        long replicate(byte[] command) throws Exception;
    }

    /** Enables the workload register. */
    public static void serveRegister(Register replicated) {
        register = replicated;
    }

    /**
     * Applies a log entry to the register, and returns the previous value. An entry contains the expected value (-1
     * for any value) and the new value (0 for a read).
     */
    public static long apply(ByteBuffer command, AtomicLong value) {
        long from = command.getLong(), to = command.getLong();
        return value.getAndUpdate(previous -> to != 0 && (from == -1 || from == previous) ? to : previous);
    }

    private static final int RETRY_MILLIS = 100;
    private static final int STORAGE_TIMEOUT_MILLIS = 1000;
    private static final Pattern TOKEN = Pattern.compile("\"(?:[^\"\\\\]++|\\\\.)*+\"|[-+.\\w]+|[{}\\[\\]:]");
    private static final PrintStream OUT = System.out;
    /** This lock protects the connection and the fields seq and value of all reigns. */
    private static final Object STORAGE = new Object();

    private static volatile Reign reign;
    private static volatile Register register;
    private static long reigns;
    private static Socket connection;
    private static BufferedReader replies;
    private static long lastId;

    private static final class Reign {
        final long number, token;
        final String fields;
        final CompletableFuture<String> ended = new CompletableFuture<>();
        /** Sequence number of the newest known write. Null until the leader has read the storage. */
        String seq;
        /** Highest value that the leader has read or tried to write. */
        long value;

        Reign(long number, long token) {
            this.number = number;
            this.token = token;
            fields = (token == 0 ? "" : "\"epoch\":" + token + ",\"token\":" + token + ",") + "\"reign\":" + number;
        }

        void record(Map<String, String> reply) {
            seq = reply.get("seq");
            value = Math.max(value, reply.get("value") == null ? 0 : Long.parseLong(reply.get("value")));
        }
    }

    /** The operation definitely did not happen. After an IOException, the operation may have happened. */
    private static final class Failed extends Exception {
        Failed(String reason) {
            super(reason);
        }
    }

    private Candidate() {}

    private static String variable(String name) {
        return System.getenv().getOrDefault(name, "");
    }

    private static void printVersion(String jar) throws IOException {
        Properties properties = new Properties();
        String path = "/META-INF/maven/" + jar.replace(':', '/') + "/pom.properties";
        try (InputStream stream = Candidate.class.getResourceAsStream(path)) {
            properties.load(stream);
        }
        OUT.println(properties.getProperty("version"));
        System.exit(0);
    }

    private static void repeat(Campaign campaign) {
        while (true) {
            try {
                Thread.sleep(RETRY_MILLIS);
                campaign.run();
                stepDown("the campaign has ended");
            } catch (Exception error) {
                stepDown(error.toString());
                System.err.println(LocalTime.now() + " failed to campaign: " + error);
            }
        }
    }

    private static void answer(Map<String, String> request) {
        String start = "{\"id\":" + request.get("id") + ",", op = request.get("op");
        if (op.equals("observe")) {
            synchronized (Candidate.class) {
                String leader = "\"leader\",\"leader\":" + quote(HOST) + ",";
                String role = reign == null ? "\"candidate\"" : leader + reign.fields;
                OUT.println(start + "\"ok\":{\"role\":" + role + "}}");
            }
            return;
        }
        if (register != null && List.of("get", "set", "cas").contains(op)) {
            OUT.println(start + useRegister(op, request) + "}");
            return;
        }
        try {
            String value = request.getOrDefault("value", request.getOrDefault("job", "0"));
            OUT.println(start + "\"ok\":{" + execute(op, value) + "}}");
        } catch (Failed error) {
            OUT.println(start + "\"fail\":{\"reason\":" + quote(error.getMessage()) + "}}");
        } catch (IOException | InterruptedException error) {
            OUT.println(start + "\"info\":{\"reason\":" + quote("no reply from the storage: " + error) + "}}");
        }
    }

    /** Returns the outcome as a JSON field. */
    private static String useRegister(String op, Map<String, String> request) {
        if (reign == null) {
            return "\"fail\":{\"reason\":\"not-leader\"}";
        }
        long from = op.equals("cas") ? Long.parseLong(request.getOrDefault("from", "0")) : -1;
        long to = Long.parseLong(request.getOrDefault("to", request.getOrDefault("value", "0"))), previous;
        try {
            previous = register.replicate(ByteBuffer.allocate(16).putLong(from).putLong(to).array());
        } catch (Exception error) {
            return "\"info\":{\"reason\":" + quote("the command may have been committed: " + error) + "}";
        }
        if (op.equals("get")) {
            return "\"ok\":{\"value\":" + (previous == 0 ? "null" : previous) + "}";
        }
        return from == -1 || from == previous ? "\"ok\":{}" : "\"fail\":{\"reason\":\"mismatch\"}";
    }

    /** Returns the fields of the answer. */
    private static String execute(String op, String value) throws Failed, IOException, InterruptedException {
        Reign leader = reign;
        if (leader == null && List.of("resign", "write", "next", "run").contains(op)) {
            throw new Failed("not-leader");
        }
        switch (op) {
            case "campaign":
                return "";
            case "resign":
                stepDown(RESIGNED);
                return "";
            case "read":
                synchronized (STORAGE) {
                    Map<String, String> reply = send("\"store\":\"last\"");
                    if (leader != null && leader.seq != null) {
                        leader.record(reply);
                    }
                    return "\"value\":" + reply.get("value");
                }
            case "write", "next", "run":
                synchronized (STORAGE) {
                    return write(leader, op, Long.parseLong(value));
                }
            default:
                throw new Failed("unknown-op");
        }
    }

    private static String write(Reign leader, String op, long value) throws Failed, IOException, InterruptedException {
        String token = "\"token\":" + leader.token;
        if (leader.seq == null) {
            try {
                leader.record(send("\"store\":\"last\"" + (leader.token == 0 ? "" : "," + token)));
            } catch (IOException error) {
                throw new Failed("the write was not sent: " + error);
            }
        }
        if (reign != leader) {
            throw new Failed("not-leader");
        }
        if (op.equals("run") && value <= leader.value) {
            throw new Failed("already-ran");
        }
        String field = "\"value\":" + (op.equals("next") ? leader.value + 1 : value);
        leader.value = Math.max(leader.value, op.equals("next") ? leader.value + 1 : value);
        Thread.sleep(millis("SPLITBRAIN_WORK_MS"));
        Map<String, String> reply = send("\"store\":\"write\"," + token + ",\"base\":" + leader.seq + "," + field);
        if (reply.get("result").equals("rejected")) {
            throw new Failed("stale-token");
        }
        leader.record(reply);
        return op.equals("next") ? field : token + ",\"seq\":" + leader.seq;
    }

    /**
     * Sends one request to the storage, and never repeats it. The connection stays open after a timeout, because a
     * request on a new connection could overtake this request.
     */
    private static Map<String, String> send(String fields) throws Failed, IOException {
        String lines = "{\"id\":" + ++lastId + "," + fields + "}\n";
        if (connection == null || connection.isClosed()) {
            String[] parts = variable("SPLITBRAIN_STORAGE").split(":(?=\\d+$)");
            InetSocketAddress address = new InetSocketAddress(parts[0], Integer.parseInt(parts[1]));
            connection = new Socket();
            try {
                connection.connect(address, STORAGE_TIMEOUT_MILLIS);
            } catch (IOException error) {
                connection.close();
                throw new Failed("failed to connect to the storage: " + error);
            }
            connection.setSoTimeout(STORAGE_TIMEOUT_MILLIS);
            replies = new BufferedReader(new InputStreamReader(connection.getInputStream(), UTF_8));
            lines = "{\"hello\":" + quote(HOST) + "}\n" + lines;
        }
        try {
            connection.getOutputStream().write(lines.getBytes(UTF_8));
            for (String line; (line = replies.readLine()) != null; ) {
                if (line.endsWith("}") && String.valueOf(lastId).equals(parse(line).get("id"))) {
                    return parse(line);
                }
            }
            throw new IOException("the connection was closed");
        } catch (IOException error) {
            if (!(error instanceof SocketTimeoutException)) {
                connection.close();
            }
            throw error;
        }
    }

    /** Returns the strings and numbers at the top level of a JSON object. Escapes in strings are not decoded. */
    private static Map<String, String> parse(String line) {
        Map<String, String> fields = new HashMap<>();
        String name = "", previous = "";
        int depth = 0;
        for (Matcher tokens = TOKEN.matcher(line); tokens.find(); previous = tokens.group()) {
            String token = tokens.group();
            switch (token) {
                case "{", "[" -> depth++;
                case "}", "]" -> depth--;
                case ":" -> name = previous.replace("\"", "");
                default -> {
                    if (depth == 1 && previous.equals(":") && !token.equals("null")) {
                        fields.put(name, token.replaceAll("^\"|\"$", ""));
                    }
                }
            }
        }
        return fields;
    }

    private static String quote(String text) {
        return '"' + text.substring(0, Math.min(text.length(), 200)).replaceAll("[^ -~]|[\"\\\\]", "?") + '"';
    }
}
