package holdfasthttp

import (
	"bytes"
	"encoding/gob"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

// Servers of different releases share stored responses and their names, so neither may change.
func TestStoredFormat(t *testing.T) {
	require.Equal(t, "77a4b67ace74ae44afef075737e7ab48", digest("alice", "POST", "/orders", "k"))
	stored, err := hex.DecodeString("607f03010108726573706f6e736501ff80000106010b46696e6765727072696e74010c000106537461747573010400010648656164657201ff84000108417070656e64656401ff84000104426f6479010a000108546f6f4c61726765010200000024ff83040101136d61705b737472696e675d5b5d737472696e6701ff8400010c01ff8200000cff81020102ff8200010c00001dff8001016601fe01920101014101016201010144010165010163010100")
	require.NoError(t, err)
	got, err := decodeResponse(stored)
	require.NoError(t, err)
	require.Equal(t, response{Fingerprint: "f", Status: 201, Header: map[string][]string{"A": {"b"}}, Appended: map[string][]string{"D": {"e"}}, Body: []byte("c"), TooLarge: true}, got)
}

func TestCookiesOfAnEarlierFormatAreNotReplayed(t *testing.T) {
	var stored bytes.Buffer
	fields := map[string][]string{"Set-Cookie": {"session=1"}, "Location": {"/"}}
	require.NoError(t, gob.NewEncoder(&stored).Encode(response{Status: 201, Header: fields, Appended: fields}))
	got, err := decodeResponse(stored.Bytes())
	require.NoError(t, err)
	delete(fields, "Set-Cookie")
	require.Equal(t, response{Status: 201, Header: fields, Appended: fields}, got)
}
