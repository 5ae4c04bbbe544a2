// Package golden compares the state that holdfast and Redisson leave in Redis. The recordings in testdata list,
// after each call of a Java program, every key with its type, TTL and value, and every published message. The tests
// make the same calls and capture the same data. differences_test.go lists and explains the intended deviations.
package golden

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	redistest.Main(m, nil)
}
