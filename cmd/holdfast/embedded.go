package main

import (
	"fmt"

	"github.com/alicebob/miniredis/v2"
)

// startEmbedded starts an in-memory Redis on 127.0.0.1. Its keys expire in real time.
func startEmbedded() (addr string, stop func(), err error) {
	m := miniredis.NewMiniRedis()
	if err := m.Start(); err != nil {
		return "", nil, exitError{exitUnavailable, fmt.Errorf("start an in-memory Redis: %w", err)}
	}
	m.ClockTTL(true)
	return m.Addr(), m.Close, nil
}
