package main

import "github.com/holdfast-go/holdfast/holdfasttest"

// startEmbedded starts an in-memory Redis on 127.0.0.1. Its keys expire in real time.
func startEmbedded() (addr string, stop func(), err error) {
	server, err := holdfasttest.Start()
	if err != nil {
		return "", nil, exitError{exitUnavailable, err}
	}
	return server.Addr(), server.Close, nil
}
