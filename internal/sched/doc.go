// Package sched decides who goes next: among the callers of one client, and among the clients that wait for one name.
package sched
