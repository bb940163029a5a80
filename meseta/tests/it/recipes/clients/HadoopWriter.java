import java.util.HashSet;
import java.util.Set;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.HdfsConfiguration;

/** Writes each number to a file of its own in HDFS. */
public class HadoopWriter extends Writer {
    private final FileSystem files;

    HadoopWriter() throws Exception {
        files = FileSystem.get(new HdfsConfiguration());
    }

    @Override
    void write(int number) throws Exception {
        try (var output = files.create(new Path("/numbers/" + number + ".part"))) {
            output.writeInt(number);
        }
        if (!files.rename(new Path("/numbers/" + number + ".part"), new Path("/numbers/" + number + ".done"))) {
            throw new IllegalStateException("cannot rename the file");
        }
    }

    @Override
    Set<Integer> read() throws Exception {
        Set<Integer> numbers = new HashSet<>();
        for (var file : files.globStatus(new Path("/numbers/*.done"))) {
            try (var input = files.open(file.getPath())) {
                numbers.add(input.readInt());
            }
        }
        return numbers;
    }

    public static void main(String[] arguments) throws Exception {
        new HadoopWriter().run(arguments[0]);
    }
}
