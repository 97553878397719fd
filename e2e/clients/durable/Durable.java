import java.time.Duration;
import java.util.Scanner;
import java.util.Set;
import java.util.function.Consumer;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.params.SetParams;
import redis.clients.jedis.util.JedisClusterCRC16;

/** Durable writes with Jedis. */
public class Durable {
    /** Returns whether the write is stored. The client's socket timeout must exceed the timeout. */
    static boolean writeDurably(RedisClusterClient cluster, Duration timeout, String key, Consumer<Jedis> write) {
        String marker = key.contains("{") ? key + ":durable" : "{" + key + "}:durable";
        // A borrowed connection throws when it breaks, and follows no redirects.
        try (var connection = cluster.getConnectionFromSlot(JedisClusterCRC16.getSlot(key))) {
            var primary = new Jedis(connection);
            write.accept(primary);
            primary.set(marker, "", SetParams.setParams().px(1000));
            return primary.waitAOF(0, 1, timeout.toMillis()).getValue() >= 1;
        } catch (JedisException error) {
            cluster.refreshClusterTopology(); // The slot may have a new primary.
            throw error;
        }
    }

    public static void main(String[] arguments) {
        var config = DefaultJedisClientConfig.builder()
                .user(System.getenv("VALKEY_USER"))
                .password(System.getenv("VALKEY_PASSWORD"))
                .socketTimeoutMillis(15_000)
                .build();
        var nodes = Set.of(new HostAndPort(System.getenv("HOST"), 6379));
        try (var cluster = RedisClusterClient.builder().nodes(nodes).clientConfig(config).build()) {
            var input = new Scanner(System.in);
            while (input.hasNext()) {
                String key = input.next();
                String member = input.next();
                var timeout = Duration.ofMillis(input.nextLong());
                try {
                    boolean isStored = writeDurably(cluster, timeout, key, primary -> primary.sadd(key, member));
                    System.out.println(isStored ? "confirmed" : "timeout");
                } catch (JedisException error) {
                    System.out.println("error " + error);
                }
            }
        }
    }
}
