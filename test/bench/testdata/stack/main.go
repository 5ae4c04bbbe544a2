// Command stack acquires and releases a lock at the URL in its argument. It crashes if a stack outgrows 8 KB meanwhile.
package main

import (
	"context"
	"log"
	"os"
	"runtime/debug"

	"github.com/holdfast-go/holdfast"
)

func main() {
	debug.SetGCPercent(-1) // a collection resizes stacks
	client, err := holdfast.Open(os.Args[1], holdfast.WithoutReports())
	if err != nil {
		log.Fatal(err)
	}
	use := func() {
		if err := client.Lock(client.ID()).Do(context.Background(), func(context.Context) error { return nil }); err != nil {
			log.Fatal(err)
		}
	}
	for range 10 { // connecting and loading scripts need more
		use()
	}
	debug.SetMaxStack(8 << 10)
	use()
}
