import java.io.File;
import java.util.Collections;
import java.util.Set;
import java.util.TreeSet;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkEnv;
import org.apache.spark.api.java.JavaSparkContext;

/**
 * Runs jobs of Spark, which needs a further executor from each leader. The file "failover" shows that the first leader is dead.
 * usage: SparkSum SPARK_HOME MASTERS
 */
public class SparkSum {
    /** Runs tasks that wait for each other, so that each one needs an executor of its own. Returns the IDs of the executors. */
    static Set<String> meet(JavaSparkContext spark, int tasks) {
        File meeting = new File("meeting-" + tasks).getAbsoluteFile();
        meeting.mkdir();
        return new TreeSet<>(spark.parallelize(Collections.nCopies(tasks, 0), tasks).map(unused -> {
            String executor = SparkEnv.get().executorId();
            new File(meeting, executor).createNewFile();
            while (meeting.list().length < tasks) {
                Thread.sleep(100);
            }
            return executor;
        }).collect());
    }

    public static void main(String[] arguments) throws InterruptedException {
        SparkConf settings = new SparkConf().set("spark.mesos.executor.home", arguments[0]).set("spark.executor.cores", "1")
            .set("spark.executor.memory", "512m").set("spark.ui.enabled", "false").set("spark.driver.host", "127.0.0.1")
            .set("spark.dynamicAllocation.enabled", "true").set("spark.dynamicAllocation.executorIdleTimeout", "1h")
            .set("spark.executorEnv.SPARK_HOME", arguments[0]).set("spark.executorEnv.JAVA_HOME", System.getProperty("java.home"))
            .set("spark.executor.extraClassPath", new File("").getAbsolutePath())
            .set("spark.executor.extraJavaOptions", "-XX:TieredStopAtLevel=1");
        try (JavaSparkContext spark = new JavaSparkContext("mesos://" + arguments[1], "sum", settings)) {
            Set<String> first = meet(spark, 1);
            System.out.println("waiting for a failover");
            while (!new File("failover").exists()) {
                Thread.sleep(100);
            }
            Set<String> both = meet(spark, 2);
            assert both.size() == 2 && both.containsAll(first) : first + " " + both;
            assert spark.parallelizeDoubles(java.util.List.of(1.0, 2.0, 39.0), 3).sum() == 42;
        }
        System.out.println("all done");
    }
}
