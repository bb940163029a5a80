import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URL;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;
import org.apache.storm.Config;
import org.apache.storm.StormSubmitter;
import org.apache.storm.spout.SpoutOutputCollector;
import org.apache.storm.task.TopologyContext;
import org.apache.storm.topology.BasicOutputCollector;
import org.apache.storm.topology.OutputFieldsDeclarer;
import org.apache.storm.topology.TopologyBuilder;
import org.apache.storm.topology.base.BaseBasicBolt;
import org.apache.storm.topology.base.BaseRichSpout;
import org.apache.storm.tuple.Fields;
import org.apache.storm.tuple.Tuple;
import org.apache.storm.tuple.Values;
import org.apache.storm.utils.Utils;

/**
 * Sends numbers through a topology with two workers. Storm stores no data, so this program is both the queue from which
 * the spout reads and the database to which the bolts write. Storm may acknowledge a number only after a bolt has stored it.
 */
public class StormWriter extends Writer {
    private static final int TIMEOUT_SECONDS = 10;

    private final Queue<String> waiting = new ConcurrentLinkedQueue<>();
    private final BlockingQueue<Integer> acknowledgements = new LinkedBlockingQueue<>();
    private final Set<Integer> stored = ConcurrentHashMap.newKeySet();

    @Override
    void write(int number) throws Exception {
        waiting.clear();
        waiting.add(Integer.toString(number));
        Integer acknowledged;
        do {
            acknowledged = acknowledgements.poll(TIMEOUT_SECONDS, TimeUnit.SECONDS);
            if (acknowledged == null) {
                throw new TimeoutException();
            }
        } while (acknowledged != number);
    }

    @Override
    Set<Integer> read() {
        return stored;
    }

    private static void serve(HttpServer server, String path, Function<String, Object> handler) {
        server.createContext(path, exchange -> {
            byte[] body = String.valueOf(handler.apply(exchange.getRequestURI().getQuery())).getBytes();
            exchange.sendResponseHeaders(200, body.length);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
    }

    private static String request(String url) {
        try (var body = new URL(url).openStream()) {
            return new String(body.readAllBytes());
        } catch (IOException error) {
            throw new IllegalStateException(error);
        }
    }

    static class Source extends BaseRichSpout {
        private final String writer;
        private transient SpoutOutputCollector collector;

        Source(String writer) {
            this.writer = writer;
        }

        @Override
        public void open(Map<String, Object> settings, TopologyContext context, SpoutOutputCollector collector) {
            this.collector = collector;
        }

        @Override
        public void nextTuple() {
            String number = request(writer + "/next");
            if (number.equals("null")) {
                Utils.sleep(200);
            } else {
                collector.emit(new Values(number), number);
            }
        }

        @Override
        public void ack(Object number) {
            request(writer + "/acknowledge?" + number);
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {
            declarer.declare(new Fields("number"));
        }
    }

    static class Sink extends BaseBasicBolt {
        private final String writer;

        Sink(String writer) {
            this.writer = writer;
        }

        @Override
        public void execute(Tuple tuple, BasicOutputCollector collector) {
            request(writer + "/store?" + tuple.getString(0));
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {}
    }

    public static void main(String[] arguments) throws Exception {
        var writer = new StormWriter();
        var server = HttpServer.create(new InetSocketAddress(0), 0);
        serve(server, "/next", query -> writer.waiting.poll());
        serve(server, "/store", number -> writer.stored.add(Integer.valueOf(number)));
        serve(server, "/acknowledge", number -> writer.acknowledgements.add(Integer.valueOf(number)));
        server.start();
        String url = "http://" + InetAddress.getLocalHost().getHostAddress() + ":" + server.getAddress().getPort();

        var topology = new TopologyBuilder();
        topology.setSpout("source", new Source(url));
        // Every number goes to both workers, so an acknowledgement proves that both are running.
        topology.setBolt("sink", new Sink(url), 2).allGrouping("source");
        var settings = new Config();
        settings.setNumWorkers(2);
        // By default, idle workers poll often enough to keep a small machine busy.
        settings.put(Config.TOPOLOGY_BOLT_WAIT_STRATEGY, "org.apache.storm.policy.WaitStrategyPark");
        settings.put(Config.TOPOLOGY_BOLT_WAIT_PARK_MICROSEC, 20_000);
        StormSubmitter.submitTopology("numbers", settings, topology.createTopology());
        writer.run(arguments[0]);
    }
}
