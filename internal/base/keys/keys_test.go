package keys

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Keys have Redisson's formats, and all keys of a name share one slot.
func TestKeysMatchRedissonAndShareASlot(t *testing.T) {
	for _, c := range []struct{ name, prefixed, suffixed string }{
		{"n", "label:{n}", "{n}:label"},
		{"x{y}z", "label:x{y}z", "x{y}z:label"},
		{"{a}{b}", "label:{a}{b}", "{a}{b}:label"},
		{"a b\x00\xff", "label:{a b\x00\xff}", "{a b\x00\xff}:label"},
		{strings.Repeat("n", 10<<10), "label:{" + strings.Repeat("n", 10<<10) + "}", "{" + strings.Repeat("n", 10<<10) + "}:label"},
	} {
		require.NoError(t, Check(c.name))
		require.Equal(t, c.prefixed, Prefixed("label", c.name))
		require.Equal(t, c.suffixed, Suffixed(c.name, "label"))
		require.Equal(t, Slot(c.name), Slot(c.prefixed))
		require.Equal(t, Slot(c.name), Slot(c.suffixed))
	}
}

// A private key begins with the name, and shares its slot.
func TestPrivate(t *testing.T) {
	for name, want := range map[string]string{"app:n": "app:n:holdfast:{app:n}:label", "x{y}z": "x{y}z:holdfast:label"} {
		require.Equal(t, want, Private(name, "label"))
		require.Equal(t, Slot(name), Slot(want))
	}
}

// Names are invalid if they are empty or too long, or if their keys would be in different slots.
func TestInvalidNamesAreRejected(t *testing.T) {
	for _, name := range []string{"", "a{", "}{", "{}", "{}x", "a}b", "}", strings.Repeat("n", 64<<10)} {
		err := Check(name)
		require.ErrorIs(t, err, errs.ErrInvalid, "%.20q", name)
		require.Less(t, len(err.Error()), 500, "the text doesn't carry 64 KiB")
	}
}

// The expected slots are from `redis-cli cluster keyslot`.
func TestSlot(t *testing.T) {
	for key, slot := range map[string]int{"123456789": 12739, "foo": 12182, "{foo}bar": 12182, "x{foo}y{bar}": 12182, "": 0, "{}foo": 9500} {
		require.Equal(t, slot, Slot(key), key)
	}
}
