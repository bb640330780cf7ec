// redigo: goroutines share a pool, and each order that a script books arrives once and in order.
package main

import (
	"fmt"
	"log"
	"os"
	"sync"

	"github.com/gomodule/redigo/redis"
)

const customers = 4

var book = redis.NewScript(2, `
	local number = redis.call("HINCRBY", KEYS[1], "orders", 1)
	return redis.call("RPUSH", KEYS[2], number)`)

type account struct {
	Name   string `redis:"name"`
	Orders int    `redis:"orders"`
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func poolAt(port string) *redis.Pool {
	dial := func() (redis.Conn, error) { return redis.Dial("tcp", "127.0.0.1:"+port) }
	return &redis.Pool{MaxIdle: customers, Dial: dial}
}

// Returns whether the leader has been replaced.
func order(writers, readers *redis.Pool, expected account) bool {
	writer, reader := writers.Get(), readers.Get()
	defer writer.Close()
	defer reader.Close()
	name, queue := expected.Name, expected.Name+":orders"
	check(reader.Send("BLPOP", queue, 60))
	check(reader.Flush())
	must(writer.Do("HSETNX", name, "name", name))
	must(book.Do(writer, name, queue))
	arrived := must(redis.IntMap(reader.Receive()))[queue]
	var found account
	check(redis.ScanStruct(must(redis.Values(reader.Do("HGETALL", name))), &found))
	if arrived != expected.Orders || found != expected {
		log.Panicf("expected %v, got order %d and %v", expected, arrived, found)
	}
	return must(redis.Bool(reader.Do("EXISTS", "replaced")))
}

func main() {
	writers, readers := poolAt(os.Args[2]), poolAt(os.Args[3])
	var running sync.WaitGroup
	var kill sync.Once
	for customer := 0; customer < customers; customer++ {
		running.Add(1)
		go func(name string) {
			for number := 1; !order(writers, readers, account{name, number}); number++ {
				if number == 20 {
					kill.Do(func() { fmt.Println("kill the leader") })
				}
			}
			running.Done()
		}(fmt.Sprint("customer:", customer))
	}
	running.Wait()
	fmt.Println("all passed")
}
