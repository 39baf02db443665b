import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import kafka.tools.StorageTool;

/**
 * Formats the storage of a KRaft controller if necessary, and starts the controller. The first argument is the
 * properties file. The other arguments are flags of `kafka-storage format`. The log is written to standard output.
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
        List<String> format = new ArrayList<>(List.of("format", "--ignore-formatted", "--config"));
        format.addAll(List.of(arguments));
        int status = StorageTool.execute(format.toArray(String[]::new), System.out);
        if (status != 0) {
            System.exit(status);
        }
        kafka.Kafka.main(new String[] {arguments[0]});
    }
}
