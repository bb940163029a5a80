import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Runs a job on the Flink cluster at a port of this host, with a number of slots. */
public class FlinkCount {
    public static void main(String[] arguments) throws Exception {
        var cluster = StreamExecutionEnvironment.createRemoteEnvironment("127.0.0.1", Integer.parseInt(arguments[0]));
        cluster.setParallelism(Integer.parseInt(arguments[1]));
        long sum = cluster.fromSequence(1, 100).executeAndCollect(1000).stream().mapToLong(Long::longValue).sum();
        System.exit(sum == 5050 ? 0 : 1);
    }
}
