import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.util.Assert;

/** Spring Boot without any connection settings of its own. See README.md. */
@EnableAutoConfiguration
@EnableCaching
public class BoundApplication {
    /** With three shards, each of these keys is in a different one. */
    private static final List<String> KEYS = List.of("{a}", "{b}", "{c}");

    public static void main(String[] arguments) {
        try (var context = SpringApplication.run(BoundApplication.class, arguments)) {
            var connections = context.getBean(LettuceConnectionFactory.class);
            Cache cache = context.getBean(CacheManager.class).getCache("products");
            KEYS.forEach(key -> cache.put(key, "value"));
            KEYS.forEach(key -> Assert.notNull(cache.get(key), key + " is missing"));
            cache.clear();
            KEYS.forEach(key -> Assert.isNull(cache.get(key), key + " was not cleared"));
            System.out.println("cluster: " + connections.isClusterAware() + ", TLS: " + connections.isUseSsl());
        } catch (RuntimeException error) {
            System.err.println(NestedExceptionUtils.getMostSpecificCause(error));
            System.exit(1);
        }
    }
}
