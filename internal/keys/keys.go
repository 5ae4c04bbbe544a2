// Package keys makes the names that stand in Redis. They are a contract: Java
// services that run Redisson build the same ones.
package keys

import (
	"strings"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// MaxName is the longest name accepted, in bytes. Redis would take more; a
// longer one is a value that slipped into the place of a name.
const MaxName = 32 << 10

// Prefixed answers label:{n}, or label:n if n has braces of its own.
func Prefixed(label, n string) string { return tagged(label+":", n, "") }

// Suffixed answers {n}:label, or n:label if n has braces of its own.
func Suffixed(n, label string) string { return tagged("", n, ":"+label) }

// tagged puts braces around a name that has none of its own, and a text on each side.
func tagged(before, n, after string) string {
	if strings.Contains(n, "{") {
		return before + n + after
	}
	return before + "{" + n + "}" + after
}

// Private answers n:holdfast:{n}:label, or n:holdfast:label if n has braces of its own:
// a key that Redisson doesn't know. It begins with n, so that rights to an
// application's prefix are rights to it.
func Private(n, label string) string {
	if strings.Contains(n, "{") {
		return n + ":holdfast:" + label
	}
	return n + ":holdfast:{" + n + "}:" + label
}

// WithMigrationGuard are the keys of a script that must not run while their cluster slot moves, and behind them one that never
// exists: then Redis says TRYAGAIN until the move is over. Else it would stop the script half-way, at the first key that
// it has emptied or didn't name, or let it take a key that hasn't moved yet for gone.
func WithMigrationGuard(keys ...string) []string { return append(keys, Private(keys[0], "none")) }

// Check refuses a name whose keys would not share one cluster slot, and one
// that is empty or absurdly long. It is the same on a single server, so that
// a name which works today works after a move to a cluster.
func Check(n string) error {
	switch opens := strings.Contains(n, "{"); {
	case n == "":
		return errs.Invalid("name is empty: a lock needs a name")
	case len(n) > MaxName:
		return errs.Invalid("name %s is longer than %d bytes: use a shorter one, such as its hash", errs.Quote(n), MaxName)
	case !opens && strings.Contains(n, "}"):
		return errs.Invalid("name %s has a '}' without '{': its helper keys would fall into another cluster slot; remove it or write a whole hash tag {…}", errs.Quote(n))
	case opens && hashed(n) == n:
		return errs.Invalid("name %s has a '{' that opens no hash tag: its helper keys would fall into another cluster slot; remove it or write a whole hash tag {…}", errs.Quote(n))
	}
	return nil
}

// hashed is what decides on the slot of a key: what stands between the first '{' and the first '}' after it,
// unless that is empty; else the whole key.
func hashed(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closes := strings.Cut(rest, "}"); closes && tag != "" {
		return tag
	}
	return key
}

// Slot is the cluster slot of a key: CRC-16 (XMODEM) of its hash tag, or of the
// whole key without one (https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/).
func Slot(key string) int {
	var crc uint16
	for _, b := range []byte(hashed(key)) {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*0x1021 // the polynomial, if a bit falls out
		}
	}
	return int(crc % 16384)
}
