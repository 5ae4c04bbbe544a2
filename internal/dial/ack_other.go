//go:build !linux

package dial

import (
	"errors"
	"net"
)

const hasAckTimeout = false

func setAckTimeout(net.Conn) error { return errors.ErrUnsupported }
