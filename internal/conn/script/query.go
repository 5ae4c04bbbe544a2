package script

// Query is a plain command that only reads one key.
type Query struct {
	Command CommandName
	Key     string
	Args    []string // those after the key
}

// NewQuery returns a query.
func NewQuery(command CommandName, key string, args ...string) Query {
	return Query{command, key, args}
}

// CommandName is the name of a query's command.
type CommandName string

// The commands of queries, each with the field of Value that has its result.
const (
	Exists   CommandName = "exists"   // N
	HExists  CommandName = "hexists"  // N
	HLen     CommandName = "hlen"     // N
	StrLen   CommandName = "strlen"   // N
	PTTL     CommandName = "pttl"     // N: milliseconds, -1 without an expiry, or -2 for a missing key
	Type     CommandName = "type"     // Text
	Get      CommandName = "get"      // Text, or IsNil
	GetRange CommandName = "getrange" // Text
	HGet     CommandName = "hget"     // Text, or IsNil
	HMGet    CommandName = "hmget"    // Fields, without the missing ones
	HGetAll  CommandName = "hgetall"  // Fields
)

// Value is the result of a query.
type Value struct {
	N      int64
	Text   string
	IsNil  bool // the key or the field is missing
	Fields map[string]string
	// HasFailed means that this query of Node.Pipeline has no result.
	HasFailed bool
}
