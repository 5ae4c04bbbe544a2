package rlatch

import (
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Server returns the server of the examples.
func Server() *redistest.Server { return server }
