// Package locks tests in fake time when locks are granted, renewed and lost. It has only tests. The part of the
// contract that doesn't depend on time is in package locktest.
package locks
