// client.go CLIENT WAY ADDRESS...: see programs.py.
package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"gopkg.in/redis.v5"
)

func connect(way string, addresses []string) redis.Cmdable {
	switch way {
	case "Sentinel":
		return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses,
			DialTimeout: 500 * time.Millisecond, ReadTimeout: 3 * time.Second})
	case "Cluster":
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses})
	}
	return redis.NewClient(&redis.Options{Addr: addresses[0]})
}

func main() {
	version, err := exec.Command("dpkg-query", "-W", "-f", "${Version}", "golang-gopkg-redis.v5-dev").Output()
	if err != nil {
		panic(err)
	}
	fmt.Println(strings.Split(string(version), "-")[0])
	key, store := os.Args[1], connect(os.Args[2], os.Args[3:])
	for {
		if count, err := store.Incr(key).Result(); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println(count)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
