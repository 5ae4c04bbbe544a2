package errs

// NodeError is the failure of some nodes of a cluster, while the others may work.
type NodeError struct {
	Addrs []string
	Err   error // of the first
}

func (e *NodeError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *NodeError) Unwrap() error { return e.Err }

// Nodes returns Addrs. The command can't import this package, and recognizes the error by this method.
func (e *NodeError) Nodes() []string { return e.Addrs }
