import java.util.HashSet;
import java.util.Set;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisException;

/** Jedis. */
public class JedisClient {
    public static void main(String[] arguments) throws Exception {
        UnifiedJedis subscriber = connect();
        new Thread(() -> listen(subscriber)).start();
        Driver.run(() -> {
            UnifiedJedis valkey = connect();
            return new Driver.Client(valkey::set, valkey::get, name -> clear(valkey, name));
        });
    }

    private static UnifiedJedis connect() {
        var config = DefaultJedisClientConfig.builder().user(Driver.USER).password(Driver.PASSWORD);
        if (Driver.IS_TUNED) {
            config.blockingSocketTimeoutMillis(5000);
        }
        if (Driver.IS_STANDALONE) {
            return RedisClient.builder().hostAndPort(Driver.HOST, 6379).clientConfig(config.build()).build();
        }
        return RedisClusterClient.builder()
                .nodes(Set.of(new HostAndPort(Driver.HOST, 6379)))
                .clientConfig(config.build())
                .build();
    }

    private static void clear(UnifiedJedis valkey, String name) {
        valkey.scanIteration(100, name + "::*").collect(new HashSet<>()).forEach(valkey::unlink);
    }

    /** Resubscribes after each error, which Jedis leaves to the application. */
    private static void listen(UnifiedJedis valkey) {
        while (true) {
            try {
                valkey.subscribe(new JedisPubSub() {
                    @Override
                    public void onMessage(String channel, String message) {
                        Driver.onMessage();
                    }
                }, Driver.CHANNEL);
            } catch (JedisException error) {
                System.err.println(error);
            }
        }
    }
}
