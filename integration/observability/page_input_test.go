package observability

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The browser either keeps the previous page, or loads it again and restores its form.
func TestFilterAgreesWithTheTableAfterBack(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]string{"kept": `true`, "loaded again": `(addEventListener("unload", () => {}), true)`} {
		t.Run(name, func(t *testing.T) {
			c := clienttest.Open(t, redistest.Start(t).URL())
			lock(t, c, "sem")
			lock(t, c, "fair")
			b, url := openPage(t, c)
			require.Equal(t, []string{"sem"}, filter(b, url, "sem"))
			b.await(prepare)
			b.await(`(document.querySelector("input").select(), document.querySelector("input").focus(), true)`)
			call[struct{}](b, "Input.insertText", `{"text": "fair"}`)
			b.await(`(document.querySelector("form").submit(), true)`)
			b.await(isLoaded + listedNames + ` == "fair" && (history.back(), true)`)
			b.await(isLoaded + listedNames + ` == "sem"`)
			awaitUpdate(b) // the form is restored after the page has loaded
			require.Equal(t, "sem", read[string](b, `true`, `document.querySelector("input").value`))
		})
	}
}
