package script

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func textsOf(args Args) (texts []string) {
	for text := range args.All() {
		texts = append(texts, string(text))
	}
	return texts
}

func TestArgumentsBecomeTheTextsThatRedisGets(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("\x00\xff", 1<<16)
	values := []any{"", long, []byte("a b"), []byte(nil), -7, int64(math.MinInt64), uint64(math.MaxUint64), true, false, ArgsOf(1, "")}
	args := NewCall(nil, nil, values...).Args

	require.Equal(t, []string{"", long, "a b", "", "-7", "-9223372036854775808", "18446744073709551615", "1", "0", "1", ""}, textsOf(args))
	require.Equal(t, len(values)+1, args.Len())
	require.LessOrEqual(t, len(args), maxSize(values))
}

func TestExtendedCallsShareNoArguments(t *testing.T) {
	t.Parallel()
	call := NewCall(nil, nil, 1) // a short number leaves spare capacity
	first, second := call.Extended(nil, "a"), call.Extended(nil, "b")

	require.Equal(t, []string{"1"}, textsOf(call.Args))
	require.Equal(t, []string{"1", "a"}, textsOf(first.Args))
	require.Equal(t, []string{"1", "b"}, textsOf(second.Args))
}
