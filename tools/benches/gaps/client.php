<?php // client.php CLIENT WAY ADDRESS...: see client_gaps.py.
require "Predis/autoload.php";

[, $client, $way] = $argv;
$addresses = array_slice($argv, 3);

function phpredis(string $host, string $port): Redis {
    $store = new Redis();
    $store->connect($host, (int) $port, 0.5);
    return $store;
}

function through_sentinels(array $addresses): Redis {
    foreach ($addresses as $address) {
        [$host, $port] = explode(":", $address);
        try {
            $leader = (new RedisSentinel($host, (int) $port, 0.5))->getMasterAddrByName("mymaster");
            if ($leader) return phpredis(...$leader);
        } catch (RedisException) {}  // ask the next node
    }
    throw new RedisException("no leader");
}

$urls = array_map(fn ($address) => "tcp://$address", $addresses);
echo $client == "Predis" ? Predis\Client::VERSION : phpversion("redis"), "\n";
for ($number = 0; ; $number++) {
    try {
        $store ??= match ("$client $way") {
            "phpredis address" => phpredis(...explode(":", $addresses[0])),
            "phpredis Sentinel" => through_sentinels($addresses),
            "phpredis Cluster" => new RedisCluster(null, $addresses),
            "Predis address" => new Predis\Client($urls[0]),
            "Predis Sentinel", "Predis Sentinel, tuned" => new Predis\Client($urls, ["replication" => "sentinel", "service" => "mymaster"]),
            "Predis Cluster" => new Predis\Client($urls, ["cluster" => "redis"]),
        };
        if ($way == "Sentinel, tuned") $store->getConnection()->setRetryWait(50);
        $store->set($client . $way, "$number");
        $read = $store->get($client . $way);
        echo $read === "$number" ? "ok" : (is_string($read) ? "wrong" : "no reply"), "\n";
    } catch (Exception $error) {
        echo json_encode($error->getMessage()), "\n";
        $store = null;  // as the next request to a PHP application would begin
    }
    usleep(20_000);
}
