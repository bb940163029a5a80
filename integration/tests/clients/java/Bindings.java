import static java.util.concurrent.TimeUnit.SECONDS;

import java.lang.reflect.Proxy;
import java.util.*;
import java.util.concurrent.*;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;
import org.apache.mesos.state.*;
import org.apache.mesos.v1.scheduler.Protos.Call;
import org.apache.mesos.v1.scheduler.Protos.Event;
import org.apache.mesos.v1.scheduler.V1Mesos;

/** Uses the classes of libmesos. The program is its own executor. */
public class Bindings {
    static final String MASTERS = "zk://nowhere:2181/mesos";
    static final Map<String, BlockingQueue<Object[]>> CALLS = new ConcurrentHashMap<>();

    static BlockingQueue<Object[]> calls(String method) {
        return CALLS.computeIfAbsent(method, name -> new LinkedBlockingQueue<>());
    }

    static <T> T recorder(Class<T> type) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, (self, method, all) -> calls(method.getName()).add(all)));
    }

    /** Returns an argument of the next callback with this name. */
    @SuppressWarnings("unchecked")
    static <T> T next(String method, int index) throws Exception {
        return (T) Objects.requireNonNull(calls(method).poll(120, SECONDS), method)[index];
    }

    static void executor() throws Exception {
        ExecutorDriver driver = new MesosExecutorDriver(recorder(org.apache.mesos.Executor.class));
        driver.start();
        TaskInfo task = next("launchTask", 1);
        driver.sendStatusUpdate(TaskStatus.newBuilder().setTaskId(task.getTaskId()).setState(TaskState.TASK_RUNNING).build());
        driver.sendFrameworkMessage(next("frameworkMessage", 1));
        driver.sendStatusUpdate(TaskStatus.newBuilder().setTaskId(Bindings.<TaskID>next("killTask", 1)).setState(TaskState.TASK_KILLED).build());
        next("frameworkMessage", 1);
        System.exit(3);
    }

    /** Returns a task that runs this program as its executor. */
    static TaskInfo task(Offer offer, List<Resource> resources) {
        String command = "MESOS_NATIVE_JAVA_LIBRARY=" + System.getenv("MESOS_NATIVE_JAVA_LIBRARY") + " exec " + System.getProperty("java.home")
            + "/bin/java --enable-native-access=ALL-UNNAMED -cp " + System.getProperty("java.class.path") + " Bindings";
        ExecutorID executor = ExecutorID.newBuilder().setValue("e").build();
        return TaskInfo.newBuilder().setName("t").setTaskId(TaskID.newBuilder().setValue("t")).setSlaveId(offer.getSlaveId())
            .addAllResources(resources)
            .setExecutor(ExecutorInfo.newBuilder().setExecutorId(executor).setCommand(CommandInfo.newBuilder().setValue(command))).build();
    }

    static void scheduler() throws Exception {
        SchedulerDriver driver = new MesosSchedulerDriver(recorder(Scheduler.class), FrameworkInfo.newBuilder().setUser("").setName("java").build(), MASTERS, false);
        assert driver.start() == Status.DRIVER_RUNNING;
        driver.declineOffer(Bindings.<List<Offer>>next("resourceOffers", 1).get(0).getId(), Filters.newBuilder().setRefuseSeconds(1000).build());
        driver.reviveOffers();
        Offer offer = Bindings.<List<Offer>>next("resourceOffers", 1).get(0);
        TaskInfo task = task(offer, offer.getResourcesList());
        ExecutorID executor = task.getExecutor().getExecutorId();
        driver.launchTasks(offer.getId(), List.of(task));
        TaskStatus status = next("statusUpdate", 1);
        assert status.getState() == TaskState.TASK_RUNNING : status;
        driver.acknowledgeStatusUpdate(status);
        driver.reconcileTasks(List.of(status));
        assert Bindings.<TaskStatus>next("statusUpdate", 1).getReason() == TaskStatus.Reason.REASON_RECONCILIATION;
        driver.sendFrameworkMessage(executor, offer.getSlaveId(), new byte[] {7});
        assert Bindings.<byte[]>next("frameworkMessage", 3)[0] == 7;
        driver.killTask(task.getTaskId());
        assert Bindings.<TaskStatus>next("statusUpdate", 1).getState() == TaskState.TASK_KILLED;
        driver.sendFrameworkMessage(executor, offer.getSlaveId(), new byte[0]);
        assert Bindings.<Integer>next("executorLost", 3) == 3 << 8;
        assert driver.stop() == Status.DRIVER_STOPPED;
    }

    static void adapter() throws Exception {
        V1Mesos mesos = new V1Mesos(recorder(org.apache.mesos.v1.scheduler.Scheduler.class), MASTERS);
        next("connected", 0);
        var framework = org.apache.mesos.v1.Protos.FrameworkInfo.newBuilder().setUser("").setName("v1");
        mesos.send(Call.newBuilder().setType(Call.Type.SUBSCRIBE).setSubscribe(Call.Subscribe.newBuilder().setFrameworkInfo(framework)).build());
        assert Bindings.<Event>next("received", 1).hasSubscribed();
        while (!Bindings.<Event>next("received", 1).hasOffers()) {}
        mesos.reconnect();
        next("disconnected", 0);
        next("connected", 0);
    }

    static void state() throws Exception {
        State state = new ZooKeeperState("nowhere:2181", 10, SECONDS, "/a");
        Variable empty = state.fetch("id").get();
        Variable stored = state.store(empty.mutate(new byte[] {1})).get(60, SECONDS);
        assert state.store(empty.mutate(new byte[] {2})).get() == null;
        assert new LogState("nowhere:2181", 10, SECONDS, "/a", 1, "unused").fetch("id").get().value()[0] == 1;
        assert state.names().get().next().equals("id");
        fails(ExecutionException.class, () -> state.store(stored.mutate(new byte[3 << 20])).get());
        assert !state.expunge(empty).get() && state.expunge(stored).get() && !state.names().get().hasNext();
    }

    static void log() throws Exception {
        Log log = new Log(1, "unused", "nowhere:2181", 10, SECONDS, "/a");
        Log.Writer old = new Log.Writer(log, 60, SECONDS, 1);
        Log.Position first = old.append(new byte[] {1}, 60, SECONDS);
        Log.Writer writer = new Log.Writer(log, 60, SECONDS, 1);
        fails(Log.WriterFailedException.class, () -> old.append(new byte[] {9}, 60, SECONDS));
        writer.truncate(writer.append(new byte[] {2}, 60, SECONDS), 60, SECONDS);
        Log.Reader reader = new Log.Reader(log);
        List<Log.Entry> entries = reader.read(reader.beginning(), reader.ending(), 60, SECONDS);
        assert entries.size() == 1 && entries.get(0).data[0] == 2;
        fails(Log.OperationFailedException.class, () -> reader.read(first, first, 60, SECONDS));
    }

    static void fails(Class<?> expected, Callable<?> action) {
        try {
            throw new AssertionError(action.call());
        } catch (Exception exception) {
            assert expected.isInstance(exception) : exception;
        }
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments.length == 0) {
            executor();
        }
        scheduler();
        adapter();
        state();
        log();
        System.out.println("all done");
    }
}
