package core

// StateOf returns the client's one value of type T. The first call creates it with create. The value takes part in Shutdown if it is
// a drain.Registry, in the checks after a restart if it is a renewal.HoldSource, and in reports if it is a report.Source.
func StateOf[T any](s *Services, create func() *T) *T {
	state, ok := s.states.Load((*T)(nil))
	if !ok {
		state, _ = s.states.LoadOrStore((*T)(nil), create())
	}
	return state.(*T)
}

// StatesOf returns those of the client's values that implement the interface I.
func StatesOf[I any](s *Services) (states []I) {
	for _, state := range s.states.Range {
		if state, ok := state.(I); ok {
			states = append(states, state)
		}
	}
	return states
}
