package transport

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/pace"
)

// maxWrappers ends the search in a wrapper that contains itself.
const maxWrappers = 16

// Unwrap returns the go-redis client inside rdb, whose type and options tell the topology. It follows embedded
// fields and the method Unwrap() redis.UniversalClient. If they lead to no go-redis client, it returns rdb.
func Unwrap(rdb redis.UniversalClient) redis.UniversalClient {
	for inner, depth := rdb, 0; !errs.IsNil(inner) && depth < maxWrappers; depth++ {
		if isMultiDB(inner) {
			return inner
		}
		switch c := inner.(type) {
		case *redis.Client, *redis.ClusterClient, *redis.Ring, *redis.AutoPipeliner:
			return inner
		case interface{ Unwrap() redis.UniversalClient }:
			inner = c.Unwrap()
		default:
			inner = embeddedClient(reflect.ValueOf(inner))
		}
	}
	return rdb
}

// embeddedClient returns the client that a struct embeds at the shallowest level, which is the one whose methods
// are promoted. It returns nil if there is none, or if reflection has no access to it.
func embeddedClient(v reflect.Value) redis.UniversalClient {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return nil
	}
	var client redis.UniversalClient
	depth := maxWrappers
	for _, field := range reflect.VisibleFields(v.Type()) {
		value, err := v.FieldByIndexErr(field.Index) // fails behind a nil pointer
		if err != nil || !field.Anonymous || !value.CanInterface() || len(field.Index) >= depth {
			continue
		}
		if value.Kind() == reflect.Struct && value.CanAddr() {
			value = value.Addr()
		}
		if c, ok := reflect.TypeAssert[redis.UniversalClient](value); ok {
			client, depth = c, len(field.Index)
		}
	}
	return client
}

// HidesShards reports whether rdb wraps a cluster client or a ring that Unwrap can't reach. It sends nothing:
// without keys, Watch calls its function on a single server, and fails where it must choose a shard.
func HidesShards(rdb redis.UniversalClient) (hides bool) {
	switch Unwrap(rdb).(type) {
	case *redis.Client, *redis.ClusterClient, *redis.Ring, *redis.AutoPipeliner:
		return false
	}
	defer func() {
		if recover() != nil { // a test double without Watch, which has no shards
			hides = false
		}
	}()
	err := rdb.Watch(task.CanceledContext, func(*redis.Tx) error { return nil })
	return err != nil && strings.Contains(err.Error(), "requires at least one key")
}

// IsFailover reports whether rdb finds its server through Sentinel.
func IsFailover(rdb redis.UniversalClient) bool {
	c, ok := Unwrap(rdb).(*redis.Client)
	return ok && c.Options().Addr == pace.FailoverAddr
}

// IsMultiDB reports whether rdb is or wraps a MultiDBClient.
func IsMultiDB(rdb redis.UniversalClient) bool { return isMultiDB(Unwrap(rdb)) }

// isMultiDB compares the name, so that this package doesn't compile the methods of one more client. The root's client_test.go
// checks that name.
func isMultiDB(rdb redis.UniversalClient) bool {
	return fmt.Sprintf("%T", rdb) == "*redis.MultiDBClient"
}
