// client.java CLIENT WAY ADDRESS...: see programs.py.
import java.util.Arrays;
import java.util.Properties;
import java.util.Set;
import java.util.function.Function;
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
        var increment = connect(words[1], Set.of(Arrays.copyOfRange(words, 2, words.length)));
        while (true) {
            try {
                System.out.println(increment.apply(words[0]));
            } catch (RuntimeException error) {
                System.out.println(error.toString().lines().findFirst().orElseThrow());
            }
            Thread.sleep(20);
        }
    }

    static Function<String, Long> connect(String way, Set<String> addresses) {
        if (way.equals("Cluster")) {
            return new JedisCluster(addresses.stream().map(HostAndPort::from).collect(Collectors.toSet()))::incr;
        }
        var pool = way.equals("Sentinel")
                ? new JedisSentinelPool("mymaster", addresses)
                : new JedisPool("redis://" + addresses.iterator().next());
        return key -> {
            try (var store = pool.getResource()) {
                return store.incr(key);
            }
        };
    }
}
