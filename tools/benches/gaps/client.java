// client.java CLIENT WAY ADDRESS...: see client_gaps.py.
import java.util.Arrays;
import java.util.Properties;
import java.util.Set;
import java.util.function.BinaryOperator;
import java.util.stream.Collectors;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.JedisCluster;
import redis.clients.jedis.JedisPool;
import redis.clients.jedis.JedisSentinelPool;

class Client {
    public static void main(String[] words) throws Exception {
        var about = new Properties();
        about.load(Jedis.class.getResourceAsStream("/META-INF/maven/redis.clients/jedis/pom.properties"));
        System.out.println(about.getProperty("version"));
        var setAndGet = connect(words[1], Set.of(Arrays.copyOfRange(words, 2, words.length)));
        for (int number = 0; ; number++) {
            try {
                var value = String.valueOf(number);
                System.out.println(value.equals(setAndGet.apply(words[0] + words[1], value)) ? "ok" : "wrong");
            } catch (RuntimeException error) {
                System.out.println(error.toString().lines().findFirst().orElseThrow());
            }
            Thread.sleep(20);
        }
    }

    static BinaryOperator<String> connect(String way, Set<String> addresses) {
        if (way.equals("Cluster")) {
            var cluster = new JedisCluster(addresses.stream().map(HostAndPort::from).collect(Collectors.toSet()));
            return (key, value) -> {
                cluster.set(key, value);
                return cluster.get(key);
            };
        }
        var pool = way.equals("Sentinel")
                ? new JedisSentinelPool("mymaster", addresses)
                : new JedisPool("redis://" + addresses.iterator().next());
        return (key, value) -> {
            try (var store = pool.getResource()) {
                store.set(key, value);
                return store.get(key);
            }
        };
    }
}
