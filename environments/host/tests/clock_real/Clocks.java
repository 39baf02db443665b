/** For each input line, prints the time of day and the monotonic clock of the JVM, in nanoseconds. */
public class Clocks {
    public static void main(String[] args) throws Exception {
        var in = new java.io.BufferedReader(new java.io.InputStreamReader(System.in));
        while (in.readLine() != null) {
            System.out.println(System.currentTimeMillis() * 1_000_000L + " " + System.nanoTime());
            System.out.flush();
        }
    }
}
