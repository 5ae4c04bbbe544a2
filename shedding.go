package holdfast

// WithLoadSheddingAbove sets the rate of new calls, per second and server, up to which the client never sheds load. A
// lock with its unlock is one call. The default is 500, which is a few percent of what Redis can serve. callsPerSecond
// must not be negative.
//
// Above that rate, if callers give up because replies are slow, or replies take over 500 ms, the client sends only as
// many calls as Redis serves promptly. The other calls are held back: they wait in the client until their context or
// [Wait] ends, cost Redis nothing, and never report a busy lock. The client still sends at least the given rate,
// because it can't tell its own load from a cause that sending less doesn't cure, such as another application or the
// network.
//
// # Choosing the rate
//
// Keep the default, except in these two cases:
//
//   - Use 0 if many clients, each below the rate, can together saturate their Redis, such as 200 processes with 300
//     locks per second each. INFO commandstats shows whether scripts take most of Redis's processor at your peak. The
//     price is that the clients shed most calls without need if something else makes Redis slow. Don't use 0 if the
//     round trip can reach a fifth of the deadline: on such a link, most calls may be shed for a minute or more.
//   - Use a rate above your peak, or math.MaxInt, if one client exceeds 500 calls per second on a Redis that others
//     slow down. The price is that all calls may miss their deadlines if the client itself overloads Redis.
//
// # Which calls are held back
//
// At any rate, new calls also wait while 1,000 are in flight, or while all connections await their replies. With
// [WithReplicas], calls that need no replica have a rate and a limit of their own.
//
// Work that has already begun is never held back. That covers renewals, releases, Extend, the undoing of a canceled
// acquisition, and the attempts of a client that is already in a name's queue. Neither are reads that need no script,
// such as Available of a plain semaphore, and usually IsLocked.
//
// Once callers give up, the newest calls go first, because the oldest have little time left. Callers that wait for the
// same name keep their order. Calls that may take over 2 s alternate with the others, and the oldest of them keep a
// small share. So a call without a deadline doesn't starve, or time out while Redis keeps replying.
//
// # What shedding achieves
//
// Redis keeps serving at least 80 % of its capacity, counting only calls whose release also ends in time. Service
// returns to normal within a second after the overload ends. This needs a round trip below a fifth of the deadline, and
// names that few callers share. These are the exceptions:
//
//   - Few calls are served in the first second or two of a sudden overload. With deadlines of a second or more, this
//     phase can last up to seven seconds.
//   - A fleet with the rate 0 reaches that share for the first 20 s of an overload, but not for minutes, because a
//     client can't tell the queue of the others from a slower link. With 50 clients and deadlines of 200 ms, the share
//     is a sixth after two minutes. Add capacity or reduce the load.
//   - The share is 60 to 70 % in a fleet of 50 clients whose round trip exceeds a twentieth of the deadline, or whose
//     callers have different deadlines.
//   - Each client keeps at least one call in flight, so Redis must be able to serve one request from every client
//     within the deadline. A request through [Client.Idempotent] takes five commands.
//   - Many clients can together send a burst that takes Redis longer than the read timeout. Some clients then get no
//     reply for the command timeout, and their calls can time out even without a deadline.
//   - Semaphores, latches, limiters and a quota's Acquire delete a record about 3 s after a client's last call on a
//     name. With a new name for each request, that adds 10 to 20 % to the load, also for some seconds after an
//     overload.
func WithLoadSheddingAbove(callsPerSecond int) Option {
	if callsPerSecond < 0 {
		return invalidOption("WithLoadSheddingAbove(%d): the rate must not be negative; math.MaxInt turns shedding off", callsPerSecond)
	}
	return validOption(func(s *settings) { s.shedAbove = callsPerSecond })
}
