package observability

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// browser is one tab of a headless Chromium, driven through the DevTools protocol on a pipe.
type browser struct {
	t        *testing.T
	commands *os.File
	pipe     *os.File
	replies  *bufio.Reader
	lastID   int
	session  string
}

func startBrowser(t *testing.T, bin string) *browser {
	theirCommands, commands, err := os.Pipe()
	require.NoError(t, err)
	replies, theirReplies, err := os.Pipe()
	require.NoError(t, err)
	profile, err := os.MkdirTemp("", "holdfast-chromium")
	require.NoError(t, err)
	cmd := exec.Command(bin, "--headless", "--remote-debugging-pipe", "--user-data-dir="+profile, "--disable-gpu", "--disable-quic",
		"--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage",
		"--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--hide-scrollbars",
		// The sandbox doesn't start for root, or where user namespaces are restricted, as on Ubuntu. Only the test's own pages are loaded.
		"--no-sandbox")
	cmd.ExtraFiles = []*os.File{theirCommands, theirReplies}
	t.Cleanup(func() {
		commands.Close()
		replies.Close()
		redistest.Eventually(t, func() bool { return os.RemoveAll(profile) == nil }, "its helpers keep writing to the profile")
	})
	start(t, cmd)
	theirCommands.Close()
	theirReplies.Close()

	b := &browser{t: t, commands: commands, pipe: replies, replies: bufio.NewReader(replies)}
	tab := call[struct{ TargetID string }](b, "Target.createTarget", `{"url": "about:blank"}`)
	b.session = call[struct{ SessionID string }](b, "Target.attachToTarget", `{"targetId": %q, "flatten": true}`, tab.TargetID).SessionID
	b.resize(desktopWidth)
	return b
}

// send sends a command and blocks until its reply. It skips events.
func (b *browser) send(method, params string) (result json.RawMessage, err error) {
	b.lastID++
	_, err = fmt.Fprintf(b.commands, `{"id": %d, "method": %q, "sessionId": %q, "params": %s}`+"\x00", b.lastID, method, b.session, params)
	require.NoError(b.t, err)
	require.NoError(b.t, b.pipe.SetReadDeadline(time.Now().Add(longestWait)))
	for {
		text, err := b.replies.ReadBytes(0)
		require.NoError(b.t, err, method)
		var reply struct {
			ID            int
			Result, Error json.RawMessage
		}
		require.NoError(b.t, json.Unmarshal(text[:len(text)-1], &reply))
		if reply.ID == b.lastID && reply.Error != nil {
			return nil, fmt.Errorf("%s: %s", method, reply.Error)
		} else if reply.ID == b.lastID {
			return reply.Result, nil
		}
	}
}

func call[T any](b *browser, method, params string, args ...any) (result T) {
	b.t.Helper()
	text, err := b.send(method, fmt.Sprintf(params, args...))
	require.NoError(b.t, err)
	require.NoError(b.t, json.Unmarshal(text, &result))
	return result
}

func (b *browser) open(url string) { call[struct{}](b, "Page.navigate", `{"url": %q}`, url) }

// await blocks until a JavaScript expression is true. Errors count as false, because the page may be loading.
func (b *browser) await(expression string) {
	b.t.Helper()
	quoted, err := json.Marshal("!!(" + expression + ")")
	require.NoError(b.t, err)
	redistest.Eventually(b.t, func() bool {
		var reply struct{ Result struct{ Value bool } }
		text, err := b.send("Runtime.evaluate", fmt.Sprintf(`{"expression": %s}`, quoted))
		return err == nil && json.Unmarshal(text, &reply) == nil && reply.Result.Value
	}, "never true: %s", expression)
}

// read blocks until the page is loaded and condition is true, and returns the value that another JavaScript expression has at that moment.
func read[T any](b *browser, condition, expression string) T {
	b.t.Helper()
	quoted, err := json.Marshal(isLoaded + "(" + condition + ") ? [" + expression + "] : []")
	require.NoError(b.t, err)
	var reply struct{ Result struct{ Value []T } }
	redistest.Eventually(b.t, func() bool {
		text, err := b.send("Runtime.evaluate", fmt.Sprintf(`{"expression": %s, "returnByValue": true}`, quoted))
		return err == nil && json.Unmarshal(text, &reply) == nil && len(reply.Result.Value) == 1
	}, "never true: %s", condition)
	return reply.Result.Value[0]
}

const desktopWidth, phoneWidth = 1200, 375

func (b *browser) resize(width int) {
	call[struct{}](b, "Emulation.setDeviceMetricsOverride", `{"width": %d, "height": 960, "deviceScaleFactor": 1, "mobile": false}`, width)
}

func (b *browser) prefer(scheme string) {
	call[struct{}](b, "Emulation.setEmulatedMedia", `{"features": [{"name": "prefers-color-scheme", "value": %q}]}`, scheme)
}

// screenshot saves a picture in the directory $HOLDFAST_SCREENSHOTS, if that is set.
func (b *browser) screenshot(name string) {
	if dir := os.Getenv("HOLDFAST_SCREENSHOTS"); dir != "" {
		size := call[struct {
			CSSContentSize struct{ Width, Height float64 }
		}](b, "Page.getLayoutMetrics", `{}`).CSSContentSize
		png := call[struct{ Data []byte }](b, "Page.captureScreenshot",
			`{"captureBeyondViewport": true, "clip": {"x": 0, "y": 0, "width": %f, "height": %f, "scale": 1}}`, size.Width, min(size.Height, 1900)).Data
		require.NoError(b.t, os.MkdirAll(dir, 0o755))
		require.NoError(b.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
	}
}
