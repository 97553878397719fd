import io.lettuce.core.SocketOptions;
import io.lettuce.core.SocketOptions.KeepAliveOptions;
import java.time.Duration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.data.redis.LettuceClientOptionsBuilderCustomizer;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Profile;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.data.redis.listener.ChannelTopic;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;

/** Spring Boot 3 or 4 with spring-boot-starter-data-redis. */
@EnableAutoConfiguration
public class SpringBootClient {
    public static void main(String[] arguments) throws Exception {
        RedisMessageListenerContainer listeners = new RedisMessageListenerContainer();
        listeners.setConnectionFactory(start().getBean(RedisConnectionFactory.class));
        listeners.addMessageListener((message, pattern) -> Driver.onMessage(), new ChannelTopic(Driver.CHANNEL));
        listeners.afterPropertiesSet();
        listeners.start();
        Driver.run(() -> {
            StringRedisTemplate valkey = start().getBean(StringRedisTemplate.class);
            RedisCacheManager caches = RedisCacheManager.create(valkey.getConnectionFactory());
            // @CacheEvict(allEntries = true) calls the same method.
            return new Driver.Client(
                    valkey.opsForValue()::set, valkey.opsForValue()::get, name -> caches.getCache(name).clear());
        });
    }

    @Profile("tuned")
    @Bean
    LettuceClientOptionsBuilderCustomizer keepAlive() {
        var probes = KeepAliveOptions.builder().enable().idle(Duration.ofSeconds(3)).interval(Duration.ofSeconds(1));
        return options -> options.socketOptions(SocketOptions.builder().keepAlive(probes.count(3).build()).build());
    }

    private static ApplicationContext start() {
        String profile = Driver.IS_TUNED ? "tuned" : "default";
        String settings = "--spring.config.name=" + (Driver.IS_STANDALONE ? "standalone" : "application");
        return new SpringApplicationBuilder(SpringBootClient.class).profiles(profile).run(settings);
    }
}
