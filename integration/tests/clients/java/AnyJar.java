import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.lang.reflect.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.jar.*;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;
import org.apache.mesos.state.*;

/** Uses what every jar since 0.19 has, and logs in with a password. The program is its own executor. */
public class AnyJar {
    static final String MASTERS = System.getenv("MESETA_MASTERS");
    static final String LIBRARY = System.getenv("MESOS_NATIVE_JAVA_LIBRARY");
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

    /** Returns a name as it appears in the symbols of JNI. */
    static String mangle(String name) {
        return name.replace("_", "_1").replace(";", "_2").replace("[", "_3").replace("$", "_00024").replaceAll("[./]", "_");
    }

    /** Checks that the library has each native method of the jar. */
    static void symbols() throws Exception {
        Set<String> exported = new HashSet<>();
        for (String text : new String(Files.readAllBytes(Path.of(LIBRARY)), ISO_8859_1).split("\0+")) {
            if (text.startsWith("Java_")) exported.add(text);
        }
        int count = 0;
        try (JarFile jar = new JarFile(Scheduler.class.getProtectionDomain().getCodeSource().getLocation().getPath())) {
            for (JarEntry entry : Collections.list(jar.entries())) {
                String file = entry.getName();
                if (!file.endsWith(".class") || file.contains("Protos") || file.contains("protobuf")) continue;
                Class<?> type = Class.forName(file.replace(".class", "").replace('/', '.'), false, AnyJar.class.getClassLoader());
                for (Method method : type.getDeclaredMethods()) {
                    if (!Modifier.isNative(method.getModifiers())) continue;
                    String name = "Java_" + mangle(type.getName()) + "_" + mangle(method.getName());
                    String overloaded = name + "__";
                    for (Class<?> parameter : method.getParameterTypes()) overloaded += mangle(parameter.descriptorString());
                    assert exported.contains(name) || exported.contains(overloaded) : method;
                    count++;
                }
            }
        }
        assert count > 50 : count;
    }

    static SchedulerDriver start(String role) throws Exception {
        // The type of the secret depends on the jar, but its encoding does not.
        Credential credential = Credential.parseFrom("\n\4java\22\6s3cret".getBytes(ISO_8859_1));
        FrameworkInfo framework = FrameworkInfo.newBuilder().setUser("").setName("java").setRole(role).build();
        SchedulerDriver driver = new MesosSchedulerDriver(recorder(Scheduler.class), framework, MASTERS, credential);
        assert driver.start() == Status.DRIVER_RUNNING;
        return driver;
    }

    static void scheduler() throws Exception {
        // Without its password, this process would be an administrator, whom the ACLs do not restrict.
        start("forbidden");
        String error = next("error", 1);
        assert error.contains("forbidden") : error;

        SchedulerDriver driver = start("permitted");
        Offer offer = AnyJar.<List<Offer>>next("resourceOffers", 1).get(0);
        String command = "MESOS_NATIVE_JAVA_LIBRARY=" + LIBRARY + " exec " + System.getProperty("java.home") + "/bin/java -cp "
            + System.getProperty("java.class.path") + " AnyJar";
        ExecutorInfo.Builder executor = ExecutorInfo.newBuilder().setExecutorId(ExecutorID.newBuilder().setValue("e"))
            .setCommand(CommandInfo.newBuilder().setValue(command));
        TaskInfo task = TaskInfo.newBuilder().setName("t").setTaskId(TaskID.newBuilder().setValue("t")).setSlaveId(offer.getSlaveId())
            .addAllResources(offer.getResourcesList()).setExecutor(executor).build();
        driver.launchTasks(List.of(offer.getId()), List.of(task));
        // The second update only follows if the driver has acknowledged the first.
        for (TaskState expected : List.of(TaskState.TASK_RUNNING, TaskState.TASK_FINISHED)) {
            TaskStatus status = next("statusUpdate", 1);
            assert status.getState() == expected : status;
        }
        assert driver.stop() == Status.DRIVER_STOPPED;
    }

    static void executor() throws Exception {
        ExecutorDriver driver = new MesosExecutorDriver(recorder(org.apache.mesos.Executor.class));
        driver.start();
        TaskInfo task = next("launchTask", 1);
        for (TaskState state : List.of(TaskState.TASK_RUNNING, TaskState.TASK_FINISHED)) {
            driver.sendStatusUpdate(TaskStatus.newBuilder().setTaskId(task.getTaskId()).setState(state).build());
        }
        next("shutdown", 0);
    }

    static void state() throws Exception {
        State state = new ZooKeeperState("nowhere:2181", 10, SECONDS, "/any");
        Variable empty = state.fetch("key").get();
        Future<Variable> storing = state.store(empty.mutate(new byte[] {7}));
        Variable stored = storing.get(60, SECONDS);
        assert storing.isDone() && !storing.isCancelled() && stored.value()[0] == 7;
        assert state.store(empty.mutate(new byte[] {8})).get() == null;
        assert state.names().get().next().equals("key");
        assert state.expunge(stored).get();
    }

    public static void main(String[] arguments) throws Exception {
        if (System.getenv("MESOS_EXECUTOR_ID") != null) {
            executor();
        } else {
            symbols();
            scheduler();
            state();
            System.out.println("all done");
        }
        System.exit(0);
    }
}
