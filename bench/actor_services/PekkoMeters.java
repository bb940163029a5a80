import com.typesafe.config.ConfigFactory;
import java.time.Duration;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import org.apache.pekko.actor.typed.ActorRef;
import org.apache.pekko.actor.typed.ActorSystem;
import org.apache.pekko.actor.typed.Behavior;
import org.apache.pekko.actor.typed.javadsl.Behaviors;
import org.apache.pekko.cluster.sharding.typed.javadsl.ClusterSharding;
import org.apache.pekko.cluster.sharding.typed.javadsl.Entity;
import org.apache.pekko.cluster.sharding.typed.javadsl.EntityTypeKey;

/**
 * The actor CallMeter of bank-program, with Pekko's cluster sharding and its default settings.
 *
 * <p>Arguments: ROLE PORT SEED_PORT. A node with the role "client" measures the number of calls in each line of its input.
 */
public class PekkoMeters {
    private static final int ACTORS = 1000;
    private static final int CONCURRENCY = 512;

    public record Add(ActorRef<Long> replyTo) {}

    private static Behavior<Add> meter() {
        long[] count = {0};
        return Behaviors.receiveMessage(add -> {
            add.replyTo.tell(++count[0]);
            return Behaviors.same();
        });
    }

    public static void main(String[] arguments) throws InterruptedException {
        String settings = """
            pekko.loglevel = OFF
            pekko.actor.provider = cluster
            pekko.actor.serialization-bindings."PekkoMeters$Add" = jackson-cbor
            pekko.cluster.roles = [%s]
            pekko.cluster.role.server.min-nr-of-members = 3
            pekko.cluster.jmx.enabled = off
            pekko.remote.artery.canonical { hostname = 127.0.0.1, port = %s }
            pekko.cluster.seed-nodes = ["pekko://meters@127.0.0.1:%s"]
            """.formatted((Object[]) arguments);
        var system = ActorSystem.create(Behaviors.empty(), "meters", ConfigFactory.load(ConfigFactory.parseString(settings)));
        var type = EntityTypeKey.create(Add.class, "CallMeter");
        var sharding = ClusterSharding.get(system);
        sharding.init(Entity.of(type, context -> meter()).withRole("server"));
        var input = new Scanner(System.in);
        while (input.hasNextLong()) {
            long calls = input.nextLong();
            var room = new Semaphore(CONCURRENCY);
            long start = System.nanoTime();
            for (long number = 0; number < calls; number++) {
                room.acquire();
                sharding.entityRefFor(type, "measured-" + number % ACTORS).ask(Add::new, Duration.ofSeconds(150)).whenComplete((count, error) -> {
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                    room.release();
                });
            }
            room.acquire(CONCURRENCY);
            System.out.printf("%.0f calls per second%n", calls * 1e9 / (System.nanoTime() - start));
        }
        Runtime.getRuntime().halt(0);
    }
}
