package script

// Query is a plain command that only reads one key.
type Query struct {
	Command Command
	Key     string
	Args    []string // those after the key
}

// NewQuery returns a query.
func NewQuery(command Command, key string, args ...string) Query { return Query{command, key, args} }

// Command is the name of a query's command.
type Command string

// The commands of queries, each with the field of Value that has its result.
const (
	Exists   Command = "exists"   // N
	HExists  Command = "hexists"  // N
	HLen     Command = "hlen"     // N
	StrLen   Command = "strlen"   // N
	PTTL     Command = "pttl"     // N: milliseconds, -1 without an expiry, or -2 for a missing key
	Type     Command = "type"     // Text
	Get      Command = "get"      // Text, or IsNil
	GetRange Command = "getrange" // Text
	HGet     Command = "hget"     // Text, or IsNil
	HMGet    Command = "hmget"    // Fields, without the missing ones
	HGetAll  Command = "hgetall"  // Fields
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
