package golden

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/record"
)

// padding is added to the shortest times of the recordings, so that they don't end between two steps. The affected
// lines in differences include it. More would exceed the lease to which a permit is extended.
const padding = 20 * time.Second

// stage runs one section with holdfast.
type stage struct {
	*record.Scene
	client *holdfast.Client
}

// play makes the calls of one section.
func play(t *testing.T, name string, calls func(*stage)) record.Section {
	t.Helper()
	s := &stage{Scene: record.NewScene(t, redistest.For(t).Client(t))}
	s.Anonymous = s.anonymous
	s.Unrecorded = "redisson_lock_alive:{n}" // from 4.9.0 on; integration/redisson tests it
	// The recordings have the default lease. Without reports, a slow run leaves the same keys.
	s.client = clienttest.Connect(t, holdfast.WithLease(30*time.Second), holdfast.WithoutReports())
	calls(s)
	return s.Section(name)
}

// as returns the context of the owner that corresponds to a Java thread.
func (s *stage) as(thread int) context.Context {
	return holdfast.WithOwnerID(s.Context(), strconv.Itoa(thread))
}

// ok fails the test for a call that must succeed.
func (s *stage) ok(err error) {
	s.Helper()
	require.NoError(s, err)
}

// yes is like ok for calls that also report whether they had an effect.
func (s *stage) yes(did bool, err error) {
	s.Helper()
	require.NoError(s, err)
	require.True(s, did)
}

// counted waits until the hash of lock n has the given values. The count of a re-entry reaches Redis a moment later.
func (s *stage) counted(values ...string) {
	s.Helper()
	rdb := redistest.For(s).Client(s)
	redistest.Eventually(s, func() bool {
		found, err := rdb.HVals(s.Context(), "n").Result()
		s.ok(err)
		slices.Sort(found)
		return slices.Equal(found, values)
	}, "Redis never got the count of a re-entry")
}

var thread = regexp.MustCompile(`<client>:(\d+):\d+`)

// anonymous replaces this client's ID and owners with the recording's placeholders. The number after an owner
// identifies one of its holds.
func (s *stage) anonymous(line string) string {
	line = strings.ReplaceAll(line, s.client.ID(), "<client>")
	return thread.ReplaceAllString(line, "<client>:<$1>")
}
