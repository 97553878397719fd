// Durable writes with go-redis.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// writeDurably reports whether the write is stored. The client's ReadTimeout must exceed the timeout.
func writeDurably(ctx context.Context, cluster *redis.ClusterClient, timeout time.Duration,
	command, key string, arguments ...any) (bool, error) {
	marker := "{" + key + "}:durable"
	if strings.Contains(key, "{") {
		marker = key + ":durable"
	}
	primary, err := cluster.MasterForKey(ctx, key)
	if err != nil {
		return false, err
	}
	// A node's pipeline takes its own connection, and is only ever retried as a whole.
	pipeline := primary.Pipeline()
	pipeline.Do(ctx, append([]any{command, key}, arguments...)...)
	pipeline.Set(ctx, marker, "", time.Second)
	wait := pipeline.Do(ctx, "WAITAOF", 0, 1, timeout.Milliseconds())
	// Exec returns only the first error, which may be a harmless nil reply.
	replies, _ := pipeline.Exec(ctx)
	for _, reply := range replies {
		if err := reply.Err(); err != nil && err != redis.Nil {
			cluster.ReloadState(ctx) // The slot may have a new primary.
			return false, err
		}
	}
	copies, err := wait.Int64Slice()
	return err == nil && copies[1] >= 1, err
}

func main() {
	ctx := context.Background()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:       []string{os.Getenv("HOST") + ":6379"},
		Username:    os.Getenv("VALKEY_USER"),
		Password:    os.Getenv("VALKEY_PASSWORD"),
		ReadTimeout: 15 * time.Second,
	})
	for {
		var key, member string
		var milliseconds int
		if _, err := fmt.Scanln(&key, &member, &milliseconds); err != nil {
			return
		}
		timeout := time.Duration(milliseconds) * time.Millisecond
		isStored, err := writeDurably(ctx, cluster, timeout, "SADD", key, member)
		switch {
		case err != nil:
			fmt.Println("error", err)
		case isStored:
			fmt.Println("confirmed")
		default:
			fmt.Println("timeout")
		}
	}
}
