import org.redisson.Redisson;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/** Redisson. It reads from replicas by default. */
public class RedissonClient {
    public static void main(String[] arguments) throws Exception {
        var topic = connect().getTopic(Driver.CHANNEL, StringCodec.INSTANCE);
        topic.addListener(String.class, (channel, text) -> Driver.onMessage());
        Driver.run(() -> {
            var valkey = connect();
            return new Driver.Client(
                    (key, value) -> valkey.getBucket(key, StringCodec.INSTANCE).set(value),
                    key -> valkey.<String>getBucket(key, StringCodec.INSTANCE).get());
        });
    }

    private static org.redisson.api.RedissonClient connect() {
        Config config = new Config().setUsername(Driver.USER).setPassword(Driver.PASSWORD);
        config.useClusterServers().addNodeAddress("redis://" + Driver.HOST + ":6379");
        if (Driver.IS_TUNED) {
            config.useClusterServers().setScanInterval(1000);
        }
        return Redisson.create(config);
    }
}
