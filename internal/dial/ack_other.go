//go:build !linux

package dial

import (
	"errors"
	"net"
	"time"
)

const hasAckTimeout = false

func setAckTimeout(net.Conn, time.Duration) error { return errors.ErrUnsupported }
