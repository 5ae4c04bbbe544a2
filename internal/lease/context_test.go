package lease

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// A caller that learns of a loss from Unlock or Extend may check a nested context before the goroutine that
// cancels it has run.
func TestContextNestedInALostHoldIsCanceledAtOnce(t *testing.T) {
	for name, errOf := range map[string]func(context.Context) error{"Err": context.Context.Err, "Cause": context.Cause} {
		t.Run(name, func(t *testing.T) {
			var lost error
			outer := NewContext(t.Context(), "outer", nil, nil, func() error { return lost })
			middle := NewContext(outer, "middle", nil, nil, func() error { return nil })
			userCtx, cancel := context.WithTimeout(context.WithValue(middle, t, "a user's"), time.Hour)
			defer cancel()
			inner := NewContext(userCtx, "inner", nil, nil, func() error { return nil })
			require.NoError(t, errOf(inner))
			lost = errs.ErrLost
			require.Error(t, errOf(inner))
			require.ErrorIs(t, context.Cause(inner), errs.ErrLost)
		})
	}
}
