import java.util.Collections;
import org.apache.spark.SparkConf;
import org.apache.spark.api.java.JavaSparkContext;

/** Runs jobs of sleeping tasks in one application of Spark. Its settings are system properties. */
public class SparkJobs {
    public static void main(String[] arguments) {
        JavaSparkContext spark = new JavaSparkContext(new SparkConf());
        JobReader.serve((tasks, seconds) ->
            spark.parallelize(Collections.nCopies(tasks, seconds * 1000L), tasks).foreach(millis -> Thread.sleep(millis)));
    }
}
