package holdfast

// WithLoadSheddingAbove sets the rate of new calls, per second and server, up to which the client never sheds load. A
// lock with its unlock is one call. The default is 500. callsPerSecond must not be negative.
//
// Above that rate, if callers give up because replies are slow, or replies take over 500 ms, the client sends only as
// many calls as Redis serves promptly, but at least that rate. The other calls are held back: they wait in the client
// until their context or [Wait] ends, and never report a busy lock. Once callers give up, the newest calls go first. At
// any rate, new calls also wait while 1,000 are in flight, or while all connections await their replies. Renewals,
// releases, Extend and most queries are never held back.
//
// Keep the default, except in these two cases:
//
//   - Use 0 if many clients, each below the rate, can together saturate their Redis. INFO commandstats shows whether
//     scripts take most of its processor at your peak. That bridges only a short overload, and the clients shed most
//     calls without need if something else makes Redis slow. Don't use 0 if the round trip can reach a fifth of the
//     deadline: most calls may then be shed for a minute or more.
//   - Use a rate above your peak, or math.MaxInt, if one client exceeds 500 calls per second on a Redis that others
//     slow down. All calls may then miss their deadlines if the client itself overloads Redis.
//
// docs/benchmarks.md#load-shedding says what shedding achieves, and where it falls short.
func WithLoadSheddingAbove(callsPerSecond int) Option {
	if callsPerSecond < 0 {
		return invalidOption("WithLoadSheddingAbove(%d): the rate must not be negative; math.MaxInt turns shedding off", callsPerSecond)
	}
	return validOption(func(s *settings) { s.shedAbove = callsPerSecond })
}
