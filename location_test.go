package holdfast_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

func TestLocationHasNoSecrets(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"redis://me:secret@127.0.0.1:1/2":                                          "127.0.0.1:1, database 2",
		"redis+cluster://me:secret@127.0.0.1:1,127.0.0.1:2":                        "cluster 127.0.0.1:1, 127.0.0.1:2",
		"redis+sentinel://:secret@127.0.0.1:1/0?master=m&sentinel_password=secret": "master m of the sentinels 127.0.0.1:1",
	} {
		c, err := holdfast.Open(url)
		require.NoError(t, err)
		require.Equal(t, holdfast.Location{Server: want}, c.Location())
		require.NoError(t, c.Close())
	}

	rdb := redis.NewClient(&redis.Options{Addr: "me:secret@127.0.0.1:1", Password: "secret"})
	defer rdb.Close()
	c, err := holdfast.New(rdb, holdfast.WithNameMapper(strings.ToUpper))
	require.NoError(t, err)
	defer c.Close()
	require.Equal(t, holdfast.Location{Server: "a custom address", Mapped: true}, c.Location())
}

func ExampleLocation() {
	client, err := holdfast.Open("redis://app:secret@127.0.0.1:1/2", holdfast.WithPrefix("shop:"))
	if err != nil {
		panic(err)
	}
	defer client.Close()

	at := client.Location()
	fmt.Printf("%s; prefix %s\n", at.Server, at.Prefix)
	// Output: 127.0.0.1:1, database 2; prefix shop:
}
