// Jedis: its cache answers repeated reads, and is invalidated by a write and by a field that expires.

import java.net.URI;
import java.util.Objects;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.csc.CacheConfig;

public class JedisCache {
    public static void main(String[] arguments) throws InterruptedException {
        try (var writer = connect(null); var reader = connect(CacheConfig.builder().build())) {
            for (int number = 0; number < 20; number++) {
                if (number == 10) {
                    System.out.println("working");
                }
                writer.hset("cached", "field", "" + number);
                waitFor(reader, "" + number);
            }

            long hits = reader.getCache().getStats().getHitCount();
            for (int turn = 0; turn < 100; turn++) {
                waitFor(reader, "19");
            }
            if (reader.getCache().getStats().getHitCount() < hits + 90) {
                throw new AssertionError("the cache is not used");
            }

            writer.hset("cached", "field", "brief");
            writer.hpexpire("cached", 3000, "field");
            waitFor(reader, "brief");
            waitFor(reader, null);
        }
    }

    static RedisClient connect(CacheConfig cache) {
        URI store = URI.create(System.getenv("STORE"));
        var config = DefaultJedisClientConfig.builder().resp3().socketTimeoutMillis(60_000).build();
        return RedisClient.builder().hostAndPort(store.getHost(), store.getPort()).clientConfig(config).cacheConfig(cache).build();
    }

    static void waitFor(RedisClient reader, String value) throws InterruptedException {
        while (!Objects.equals(reader.hget("cached", "field"), value)) {
            Thread.sleep(10);
        }
    }
}
