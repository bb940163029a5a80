import java.util.Scanner;

/**
 * Reads lines "NUMBER TASKS SECONDS" from the standard input, and runs each as a job in a thread of its own.
 * It prints "ended NUMBER" when a job has succeeded, and ends the process when a job has failed.
 */
final class JobReader {
    interface Runner {
        void run(int tasks, int seconds) throws Exception;
    }

    static void serve(Runner runner) {
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split(" ");
            new Thread(() -> {
                try {
                    runner.run(Integer.parseInt(words[1]), Integer.parseInt(words[2]));
                    System.out.println("ended " + words[0]);
                } catch (Throwable failure) {
                    failure.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
            }).start();
        }
    }
}
