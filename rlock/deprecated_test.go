package rlock

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResumes(t *testing.T) {
	for _, kind := range []string{"lock", "fenced", "spin", "fair"} {
		require.True(t, Resumes(kind), kind)
	}
	for _, kind := range []string{"read", "write", "multi", "permit", ""} {
		require.False(t, Resumes(kind), kind)
	}
}
