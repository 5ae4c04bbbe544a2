// Package keys builds and validates Redis keys. The formats are a contract: Redisson builds the same keys.
package keys

import (
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// MaxName is the maximum length of a name in bytes. Redis allows more, but a longer name is probably a value
// that was passed by mistake.
const MaxName = 32 << 10

// Prefixed returns label:{name}, or label:name if name has its own hash tag.
func Prefixed(label, name string) string {
	if strings.Contains(name, "{") {
		return label + ":" + name
	}
	return label + ":{" + name + "}"
}

// Suffixed returns {name}:label, or name:label if name has its own hash tag.
func Suffixed(name, label string) string {
	if strings.Contains(name, "{") {
		return name + ":" + label
	}
	return "{" + name + "}:" + label
}

// Private returns a key that Redisson doesn't use: name:holdfast:{name}:label, or name:holdfast:label if name has
// its own hash tag. The key starts with name, so that an ACL pattern for the application's prefix covers it.
func Private(name, label string) string {
	return string(append(AppendPrivate(make([]byte, 0, 256), name), label...))
}

// AppendPrivate appends what precedes the label in a key of Private.
func AppendPrivate(b []byte, name string) []byte {
	b = append(append(b, name...), ":holdfast:"...)
	if strings.Contains(name, "{") {
		return b
	}
	return append(append(append(b, '{'), name...), "}:"...)
}

// WithMigrationGuard appends a key that never exists to the keys of a script. Redis then replies TRYAGAIN for as
// long as their cluster slot is migrating. Otherwise it could abort the script halfway, at the first key that the
// script has emptied or didn't declare, or the script could mistake a key on the other node for a missing one.
func WithMigrationGuard(keys ...string) []string { return append(keys, Private(keys[0], "none")) }

// Check returns ErrInvalid for a name that is empty, too long, or whose keys would not share one cluster slot.
// The rules also apply on a single server, so that names keep working after a move to a cluster.
func Check(name string) error {
	const slotHint = "its helper keys would fall into another cluster slot; remove it or write a whole hash tag {…}"
	switch opens := strings.Contains(name, "{"); {
	case name == "":
		return errs.Invalid("name is empty: pass one such as \"order:42\"")
	case len(name) > MaxName:
		return errs.Invalid("name %s is longer than %d bytes: use a shorter one, such as its hash",
			errs.Quote(name), MaxName)
	case !opens && strings.Contains(name, "}"):
		return errs.Invalid("name %s has a '}' without '{': %s", errs.Quote(name), slotHint)
	case opens && hashed(name) == name:
		return errs.Invalid("name %s has a '{' that opens no hash tag: %s", errs.Quote(name), slotHint)
	}
	return nil
}

// hashed returns the part of a key that determines its slot: the text between the first '{' and the next '}',
// or the whole key if there is no such text.
func hashed(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closes := strings.Cut(rest, "}"); closes && tag != "" {
		return tag
	}
	return key
}

// Slots is the number of hash slots of a cluster.
const Slots = 16384

// Slot returns the cluster slot of a key: CRC-16 (XMODEM) of its hash tag, or of the
// whole key without one (https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/).
func Slot(key string) int {
	var crc uint16
	for _, b := range []byte(hashed(key)) {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*0x1021 // apply the polynomial if the top bit was set
		}
	}
	return int(crc % Slots)
}
