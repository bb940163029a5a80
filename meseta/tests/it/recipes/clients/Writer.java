import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import java.util.TreeSet;

/** Writes numbers to a system until a file exists, and then checks that the system has all that it has acknowledged. */
abstract class Writer {
    private static final long PAUSE_MILLISECONDS = 300;

    /** Returns when the system has acknowledged a number. */
    abstract void write(int number) throws Exception;

    /** Returns all numbers that the system has. */
    abstract Set<Integer> read() throws Exception;

    void run(String stopFile) throws Exception {
        Set<Integer> acknowledged = new TreeSet<>();
        for (int number = 0; !Files.exists(Path.of(stopFile)); number++) {
            try {
                write(number);
                acknowledged.add(number);
                System.out.println("acknowledged " + number);
            } catch (Exception error) {
                System.err.println("not acknowledged: " + number + ": " + error);
            }
            Thread.sleep(PAUSE_MILLISECONDS);
        }
        Set<Integer> lost = new TreeSet<>(acknowledged);
        lost.removeAll(read());
        System.out.println("lost " + lost + " of " + acknowledged.size());
        // The libraries have threads that would keep the program running.
        System.exit(lost.isEmpty() ? 0 : 1);
    }
}
