package main

import (
	"encoding/xml"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The picture is well-formed, and has the parts that are shown and no others.
func TestPicture(t *testing.T) {
	lines, err := readDemo(strings.NewReader("holdfast demo: three pods\n\n1. The report\n  0.1s  pod 1  <runs> it\n\n2. The stock\n  0.2s  pod 2  sells\n4. A leader dies\n  0.3s  pod 3 gets SIGKILL\nVerdict\n"))
	require.NoError(t, err)
	require.Equal(t, []string{"The report", "  0.1s  pod 1  <runs> it", "", "A leader dies", "  0.3s  pod 3 gets SIGKILL"}, lines)
	d := xml.NewDecoder(strings.NewReader(drawDemo(lines)))
	for err == nil {
		_, err = d.Token()
	}
	require.True(t, errors.Is(err, io.EOF), "%v", err)
}
