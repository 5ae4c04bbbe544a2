// Package wait blocks the callers of all primitives except locks, which have their own loop in package lock.
//
// An attempt that finds the primitive busy is followed by a subscription and another attempt. The next one is due
// when a message arrives, the TTL from Redis passes or the poll interval passes. A message only causes an attempt:
// Redis decides each time.
//
// A caller of [Loop.Acquire] makes its own attempts. That suits a latch, which admits all waiters or none.
//
// # Queues
//
// Callers of [Loop.Enqueue] compete for permits, so those of one client and key form a queue. They make no attempts
// of their own. The queue asks for them, with one command at a time:
//
//	ask      the requests in one command. They are chosen when the command is built.
//	class    requests that are interchangeable: a grant for one of them can go to any other
//	run      consecutive requests of one class in an ask. A run is one operation of the script.
//	blocked  the last ask was refused, at least in part
//
// A grant belongs to the queue. It goes to the first waiter of its class that was in the queue when the ask was built,
// and is undone only if there is none. A later caller doesn't get it, because Redis may have granted it before that
// call began.
//
// A waiter whose [sched.Deadline] is near moves to a second line, which gets only what the first cannot use.
//
// While a queue is blocked, its asks are short, and a newcomer causes none unless it wants less than was refused or
// doesn't wait. So the work per event doesn't grow with the number of waiters.
//
// # Other clients
//
// A queue has one ticket in the queue of clients, which package sched describes. When its client releases permits, a
// blocked queue asks in the same command. During the client's time slice that ask keeps the released permits.
// Afterwards it gets only what the tickets ahead of it can't use. An ask takes whatever is free only if none of its
// callers waits.
//
// # Files
//
//	loop.go      Loop; callers that make their own attempts
//	listener.go  the wakeups of several channels, merged
//	request.go   what a primitive supplies
//	enqueue.go   the caller's side: joining, timing out, leaving
//	queue.go     the state of a queue, and when it asks
//	ask.go       which requests an ask contains
//	reply.go     who gets the grants and the refusals
//	clients.go   the queue of clients
//	line.go      waiters in order, searchable by size and class
package wait
