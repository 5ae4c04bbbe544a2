package rsemaphore

import "github.com/holdfast-go/holdfast/internal/testkit/redistest"

// Server returns the Redis server that the package's tests share.
func Server() *redistest.Server { return server }
