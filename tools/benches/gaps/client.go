// client.go CLIENT WAY ADDRESS...: see client_gaps.py.
package main

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"gopkg.in/redis.v5"
)

func connect(way string, addresses []string) redis.Cmdable {
	switch way {
	case "Sentinel":
		return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses})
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
	key, store := os.Args[1]+os.Args[2], connect(os.Args[2], os.Args[3:])
	for number := 0; ; number++ {
		read, err := "", store.Set(key, number, 0).Err()
		if err == nil {
			read, err = store.Get(key).Result()
		}
		switch {
		case err != nil:
			fmt.Printf("%q\n", err)
		case read == strconv.Itoa(number):
			fmt.Println("ok")
		default:
			fmt.Println("wrong")
		}
		time.Sleep(20 * time.Millisecond)
	}
}
