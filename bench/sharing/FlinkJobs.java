import org.apache.flink.api.common.functions.MapPartitionFunction;
import org.apache.flink.api.java.ExecutionEnvironment;
import org.apache.flink.api.java.io.DiscardingOutputFormat;
import org.apache.flink.util.Collector;

/** Runs batch jobs of sleeping tasks on the Flink cluster at a port of this host. */
public class FlinkJobs {
    /** Sleeps once in each parallel task, however the input is divided. */
    public static class Sleep implements MapPartitionFunction<Long, Long> {
        private final int seconds;

        Sleep(int seconds) {
            this.seconds = seconds;
        }

        @Override
        public void mapPartition(Iterable<Long> numbers, Collector<Long> output) throws InterruptedException {
            Thread.sleep(seconds * 1000L);
            numbers.forEach(output::collect);
        }
    }

    public static void main(String[] arguments) {
        JobReader.serve((tasks, seconds) -> {
            ExecutionEnvironment cluster = ExecutionEnvironment.createRemoteEnvironment("127.0.0.1", Integer.parseInt(arguments[0]));
            cluster.setParallelism(tasks);
            cluster.generateSequence(1, tasks).mapPartition(new Sleep(seconds)).output(new DiscardingOutputFormat<>());
            cluster.execute();
        });
    }
}
