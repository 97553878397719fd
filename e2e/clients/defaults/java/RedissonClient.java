import java.util.List;
import org.redisson.Redisson;
import org.redisson.api.RMap;
import org.redisson.api.SortOrder;
import org.redisson.api.options.LocalCachedMapOptions;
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
                    key -> valkey.<String>getBucket(key, StringCodec.INSTANCE).get(),
                    name -> clear(valkey, name));
        });
    }

    /** Also uses and clears Redisson's own caches and collections. */
    private static void clear(org.redisson.api.RedissonClient valkey, String name) {
        var localCache = valkey.<String, String>getLocalCachedMap(LocalCachedMapOptions.name(name + "-local"));
        List<RMap<String, String>> maps =
                List.of(valkey.getMap(name + "-map"), valkey.getMapCache(name + "-expiring"), localCache);
        for (var map : maps) {
            map.put("key", "value");
            map.clear();
            if (map.put("key", "value") != null) {
                throw new IllegalStateException(map.getName() + " was not cleared");
            }
        }
        localCache.clearLocalCache();
        localCache.destroy();
        var list = valkey.getList(name + "::list", StringCodec.INSTANCE);
        list.add("1");
        list.readSort(SortOrder.ASC);
        list.sortTo("{" + name + "::list}-sorted", SortOrder.ASC);
        valkey.getKeys().deleteByPattern(name + "::*");
    }

    private static org.redisson.api.RedissonClient connect() {
        Config config = new Config().setUsername(Driver.USER).setPassword(Driver.PASSWORD);
        String address = "redis://" + Driver.HOST + ":6379";
        if (Driver.IS_STANDALONE) {
            config.useSingleServer().setAddress(address);
            return Redisson.create(config);
        }
        config.useClusterServers().addNodeAddress(address);
        if (Driver.IS_TUNED) {
            config.useClusterServers().setScanInterval(1000);
        }
        return Redisson.create(config);
    }
}
