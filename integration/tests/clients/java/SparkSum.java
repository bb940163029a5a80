import org.apache.spark.SparkConf;
import org.apache.spark.api.java.JavaSparkContext;

/** Runs a job of Spark. Its argument is the directory of Spark. */
public class SparkSum {
    public static void main(String[] arguments) {
        SparkConf settings = new SparkConf().set("spark.mesos.executor.home", arguments[0]).set("spark.cores.max", "1")
            .set("spark.executor.memory", "512m").set("spark.ui.enabled", "false").set("spark.driver.host", "127.0.0.1")
            .set("spark.executorEnv.SPARK_HOME", arguments[0])
            .set("spark.executor.extraJavaOptions", "-XX:TieredStopAtLevel=1");
        try (JavaSparkContext spark = new JavaSparkContext("mesos://zk://nowhere:2181/mesos", "sum", settings)) {
            assert spark.parallelizeDoubles(java.util.List.of(1.0, 2.0, 39.0), 3).sum() == 42;
        }
        System.out.println("all done");
    }
}
