package rrwlock

// URL returns the URL of the examples' server.
func URL() string { return server.URL() }
