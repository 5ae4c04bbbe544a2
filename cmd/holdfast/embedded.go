package main

import (
	"strconv"

	"github.com/holdfast-go/holdfast/holdfasttest"
)

// startEmbedded starts an in-memory Redis on 127.0.0.1. Its keys expire in real time.
func startEmbedded() (addr string, stop func(), err error) {
	if strconv.IntSize < 64 {
		return "", nil, usage("the Redis in memory doesn't work in a 32-bit program, because it cuts the numbers of scripts; pass --redis URL")
	}
	server, err := holdfasttest.Start()
	if err != nil {
		return "", nil, exitError{exitUnavailable, err}
	}
	return server.Addr(), server.Close, nil
}
