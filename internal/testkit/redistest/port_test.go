package redistest

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

const reserveEnv = "REDISTEST_RESERVE"

// The child process tries to reserve a port, and prints whether it could.
func init() {
	if port, err := strconv.Atoi(os.Getenv(reserveEnv)); err == nil {
		_, err := reserve(port)
		fmt.Println(err == nil)
		os.Exit(0)
	}
}

func TestPortOfAKilledServerStaysReserved(t *testing.T) {
	srv := Start(t)
	srv.Kill()
	_, err := reserve(srv.port)
	require.Error(t, err, "in this process")

	child := StartSelf(t, fmt.Sprint(reserveEnv, "=", srv.port))
	require.True(t, child.Lines.Scan())
	require.Equal(t, "false", child.Lines.Text(), "in another process")
}

func TestReservationEndsWithItsTest(t *testing.T) {
	var srv *Server
	t.Run("inner", func(t *testing.T) { srv = Start(t) })
	require.ErrorIs(t, srv.socket.Close(), net.ErrClosed) // another test may have the port by now
}
