// Runs commands from stdin using go-redis. See ../README.md.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

func connect() redis.UniversalClient {
	options := &redis.UniversalOptions{
		Addrs:    []string{os.Getenv("HOST") + ":6379"},
		Username: os.Getenv("VALKEY_USER"),
		Password: os.Getenv("VALKEY_PASSWORD"),
	}
	if os.Getenv("TUNED") != "" {
		options.Dialer = (&net.Dialer{Timeout: 5 * time.Second, Control: giveUpEarly}).DialContext
	}
	if os.Getenv("STANDALONE") != "" {
		return redis.NewClient(options.Simple())
	}
	return redis.NewClusterClient(options.Cluster())
}

// giveUpEarly makes a connection close if its packets go unacknowledged for 5 s.
func giveUpEarly(_, _ string, connection syscall.RawConn) error {
	const tcpUserTimeout = 18
	return connection.Control(func(socket uintptr) {
		syscall.SetsockoptInt(int(socket), syscall.IPPROTO_TCP, tcpUserTimeout, 5000)
	})
}

func clearCache(client *redis.ClusterClient, name string) error {
	return client.ForEachMaster(context.Background(), func(ctx context.Context, primary *redis.Client) error {
		keys := primary.Scan(ctx, 0, name+"::*", 0).Iterator()
		for keys.Next(ctx) {
			if err := client.Unlink(ctx, keys.Val()).Err(); err != nil {
				return err
			}
		}
		return keys.Err()
	})
}

func execute(client redis.UniversalClient, words []string) string {
	var value string
	var err error
	switch words[0] {
	case "set":
		err = client.Set(context.Background(), words[1], words[2], 0).Err()
	case "clear":
		err = clearCache(client.(*redis.ClusterClient), words[1])
	default:
		value, err = client.Get(context.Background(), words[1]).Result()
	}
	if err != nil && !errors.Is(err, redis.Nil) {
		return "error " + err.Error()
	}
	return "ok " + value
}

func main() {
	go func() {
		for range connect().Subscribe(context.Background(), os.Getenv("CHANNEL")).Channel() {
			fmt.Println("message")
		}
	}()
	clients := map[string]redis.UniversalClient{"busy": connect(), "idle": connect()}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		go func() { fmt.Println(words[0], execute(clients[words[1]], words[2:])) }()
	}
}
