package hold

import "sync/atomic"

// Majority counts the members of a quorum's hold, so that a member that is lost knows whether the hold survives. It doesn't
// refer to the hold, which must stay collectable for the leak check.
type Majority struct{ spare atomic.Int32 }

// AsQuorumMember returns the option with which a quorum acquires its members. m is nil if they can't be counted.
func AsQuorumMember(m *Majority) Option {
	return func(o *Options) { o.Role, o.Majority = QuorumMember, m }
}

// Reset begins the count for a hold that needs the given number of members. m may be nil.
func (m *Majority) Reset(need int) {
	if m != nil {
		m.spare.Store(int32(-need))
	}
}

// Join counts a member that the hold has gained. m may be nil.
func (m *Majority) Join() {
	if m != nil {
		m.spare.Add(1)
	}
}

// SurvivesLoss counts a member that has ended without a release, and reports whether enough are left. That is false if m
// is nil.
func (m *Majority) SurvivesLoss() bool { return m != nil && m.spare.Add(-1) >= 0 }
