import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/** Runs commands from stdin using a client library. See ../README.md. */
final class Driver {
    static final String HOST = System.getenv("HOST");
    static final String USER = System.getenv("VALKEY_USER");
    static final String PASSWORD = System.getenv("VALKEY_PASSWORD");
    static final String CHANNEL = System.getenv("CHANNEL");
    static final boolean IS_STANDALONE = System.getenv("STANDALONE") != null;
    static final boolean IS_TUNED = System.getenv("TUNED") != null;

    record Client(BiConsumer<String, String> set, UnaryOperator<String> get, Consumer<String> clear) {}

    static void onMessage() {
        System.out.println("message");
    }

    static void run(Supplier<Client> connect) throws IOException {
        Map<String, Client> clients = Map.of("busy", connect.get(), "idle", connect.get());
        ExecutorService threads = Executors.newCachedThreadPool();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            threads.execute(() -> System.out.println(words[0] + " " + execute(clients.get(words[1]), words)));
        }
        System.exit(0);
    }

    private static String execute(Client client, String[] words) {
        try {
            if (words[2].equals("set")) {
                client.set().accept(words[3], words[4]);
                return "ok";
            }
            if (words[2].equals("clear")) {
                client.clear().accept(words[3]);
                return "ok";
            }
            String value = client.get().apply(words[3]);
            return value == null ? "ok" : "ok " + value;
        } catch (RuntimeException error) {
            return "error " + (error + ": " + error.getCause()).replace('\n', ' ');
        }
    }
}
