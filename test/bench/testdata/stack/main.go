// Command stack makes a call, "lock" or "idempotent", at a URL. Those are its arguments. It crashes if a stack outgrows 8 KB meanwhile.
package main

import (
	"context"
	"crypto/rand"
	"log"
	"os"
	"runtime/debug"
	"time"

	"github.com/holdfast-go/holdfast"
)

func main() {
	debug.SetGCPercent(-1) // a collection resizes stacks
	client, err := holdfast.Open(os.Args[2], holdfast.WithoutReports())
	if err != nil {
		log.Fatal(err)
	}
	use := func() {
		ctx, name := context.Background(), rand.Text()
		if os.Args[1] == "lock" {
			err = client.Lock(name).Do(ctx, func(context.Context) error { return nil })
		} else {
			_, err = client.Idempotent(ctx, name, time.Minute, func(context.Context) ([]byte, error) { return nil, nil })
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	for range 10 { // connecting and loading scripts need more
		use()
	}
	debug.SetMaxStack(8 << 10)
	use()
}
