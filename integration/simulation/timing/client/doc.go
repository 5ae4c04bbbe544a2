// Package client tests the timing of elections, Watch, guards, pub/sub and the HTTP middleware, in fake time.
package client
