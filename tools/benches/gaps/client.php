<?php // client.php CLIENT WAY ADDRESS...: see programs.py.
require "Predis/autoload.php";

[, $client, $way] = $argv;
$addresses = array_slice($argv, 3);

function phpredis(string $host, string $port, array $timeouts = []): Redis {
    $store = new Redis();
    $store->connect($host, (int) $port, ...$timeouts);
    return $store;
}

function through_sentinels(array $addresses): Redis {
    foreach ($addresses as $address) {
        [$host, $port] = explode(":", $address);
        try {
            $leader = (new RedisSentinel($host, (int) $port, 0.5, null, 0, 0.5))->getMasterAddrByName("mymaster");
            if ($leader) return phpredis($leader[0], $leader[1], [0.5, null, 0, 3]);
        } catch (RedisException) {}  // ask the next node
    }
    throw new RedisException("no leader");
}

$urls = array_map(fn ($address) => "tcp://$address", $addresses);
echo $client == "Predis" ? Predis\Client::VERSION : phpversion("redis"), "\n";
while (true) {
    try {
        $store ??= match ("$client $way") {
            "phpredis address" => phpredis(...explode(":", $addresses[0])),
            "phpredis Sentinel" => through_sentinels($addresses),
            "phpredis Cluster" => new RedisCluster(null, $addresses),
            "Predis address" => new Predis\Client($urls[0]),
            "Predis Sentinel" => new Predis\Client(array_map(fn ($url) => "$url?read_write_timeout=0.5", $urls), [
                "replication" => "sentinel", "service" => "mymaster", "parameters" => ["timeout" => 0.5, "read_write_timeout" => 3],
            ]),
            "Predis Cluster" => new Predis\Client($urls, ["cluster" => "redis"]),
        };
        echo json_encode($store->incr($client)), "\n";
    } catch (Exception $error) {
        echo json_encode($error->getMessage()), "\n";
        $store = null;  // as the next request to a PHP application would begin
    }
    usleep(20_000);
}
