// Writes and reads keys on all shards using go-redis, and reports errors, delays and lost writes.
//
// HOST is the seed host name and CA is the CA certificate in PEM format. VALKEY_USER and
// VALKEY_PASSWORD are optional credentials. For each line on stdin, prints the statistics since the
// previous report as JSON. At EOF, reads every key back once more.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	lanes = 4
	// Keys per lane (concurrent writer).
	keys = 250
	// Delay between a lane's writes.
	pause = 20 * time.Millisecond
)

type figures struct {
	Writes  int            `json:"writes"`
	Lost    int            `json:"lost"`
	Longest int64          `json:"longest_ms"`
	Errors  map[string]int `json:"errors"`
}

type load struct {
	client *redis.ClusterClient
	ended  atomic.Bool
	lock   sync.Mutex
	now    figures
}

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(os.Getenv("CA")))
	l := &load{now: figures{Errors: map[string]int{}}}
	l.client = redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:        []string{os.Getenv("HOST") + ":6379"},
		Username:     os.Getenv("VALKEY_USER"),
		Password:     os.Getenv("VALKEY_PASSWORD"),
		TLSConfig:    &tls.Config{RootCAs: roots},
		MaxRedirects: 16,
	})
	acknowledged := make([]map[string]string, lanes)
	var running sync.WaitGroup
	for number := range lanes {
		acknowledged[number] = map[string]string{}
		running.Go(func() { l.lane(number, acknowledged[number]) })
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		l.answer()
	}
	l.ended.Store(true)
	running.Wait()
	for _, written := range acknowledged {
		for key := range written {
			l.check(key, written)
		}
	}
	l.answer()
}

func (l *load) lane(number int, acknowledged map[string]string) {
	for count := 0; !l.ended.Load(); count++ {
		key, value := fmt.Sprintf("go-redis:%d:%d", number, count%keys), strconv.Itoa(count)
		l.check(key, acknowledged)
		l.untilDone(func(ctx context.Context) error { return l.client.Set(ctx, key, value, 0).Err() })
		acknowledged[key] = value
		l.note(func(now *figures) { now.Writes++ })
		time.Sleep(pause)
	}
}

func (l *load) check(key string, acknowledged map[string]string) {
	var found string
	l.untilDone(func(ctx context.Context) (err error) {
		found, err = l.client.Get(ctx, key).Result()
		if errors.Is(err, redis.Nil) {
			return nil
		}
		return err
	})
	if found != acknowledged[key] {
		l.note(func(now *figures) { now.Lost++ })
	}
}

// Retries a command until it succeeds, counting every error.
func (l *load) untilDone(command func(context.Context) error) {
	began := time.Now()
	for err := command(context.Background()); err != nil; err = command(context.Background()) {
		l.note(func(now *figures) { now.Errors[err.Error()]++ })
		time.Sleep(pause)
	}
	l.note(func(now *figures) { now.Longest = max(now.Longest, time.Since(began).Milliseconds()) })
}

func (l *load) note(change func(*figures)) {
	l.lock.Lock()
	defer l.lock.Unlock()
	change(&l.now)
}

func (l *load) answer() {
	l.note(func(now *figures) {
		if err := json.NewEncoder(os.Stdout).Encode(now); err != nil {
			panic(err)
		}
		*now = figures{Errors: map[string]int{}}
	})
}
