import com.datastax.driver.core.Cluster;
import com.datastax.driver.core.ConsistencyLevel;
import com.datastax.driver.core.QueryOptions;
import com.datastax.driver.core.Session;
import com.datastax.driver.core.SocketOptions;
import java.util.HashSet;
import java.util.Set;

/** Writes rows to a quorum of three replicas. One session has to follow the changing addresses of the nodes. */
public class CassandraWriter extends Writer {
    private final Session session = Cluster.builder()
        .addContactPoint("cassandra")
        .withoutJMXReporting()
        .withQueryOptions(new QueryOptions().setConsistencyLevel(ConsistencyLevel.QUORUM))
        .withSocketOptions(new SocketOptions().setConnectTimeoutMillis(30_000).setReadTimeoutMillis(60_000))
        .withMaxSchemaAgreementWaitSeconds(120)
        .build()
        .connect();

    @Override
    void write(int number) {
        session.execute("INSERT INTO test.numbers (number) VALUES (?)", number);
    }

    @Override
    Set<Integer> read() {
        Set<Integer> numbers = new HashSet<>();
        session.execute("SELECT number FROM test.numbers").forEach(row -> numbers.add(row.getInt(0)));
        return numbers;
    }

    public static void main(String[] arguments) throws Exception {
        var writer = new CassandraWriter();
        writer.session.execute("CREATE KEYSPACE test WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}");
        writer.session.execute("CREATE TABLE test.numbers (number int PRIMARY KEY)");
        writer.run(arguments[0]);
    }
}
