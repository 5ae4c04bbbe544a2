package sched

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) { redistest.Main(m, nil) }
