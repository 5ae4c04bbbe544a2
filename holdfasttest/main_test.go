package holdfasttest

import (
	"testing"

	"go.uber.org/goleak"
)

//go:noinline
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
