package observability

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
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

			// A browser is free not to keep a page, so its event is imitated too.
			b.await(`(document.querySelector("input").value = "fair", dispatchEvent(new PageTransitionEvent("pageshow", {persisted: true})))`)
			require.Equal(t, "sem", read[string](b, `true`, `document.querySelector("input").value`))
		})
	}
}

// dragOver drags the mouse from a number of pixels left of an element's text to the end of that text, and returns the selection.
func dragOver(b *browser, selector string, distance float64) string {
	element := fmt.Sprintf(`[...document.querySelectorAll(%q)].at(-1)`, selector)
	box := read[struct{ Left, Right, Top, Bottom float64 }](b, element, `(range => {
		getSelection().removeAllRanges();
		`+element+`.scrollIntoView({block: "center"});
		range.selectNode(`+element+`.firstChild);
		return range.getBoundingClientRect().toJSON();
	})(new Range())`)
	mouse := func(event string, x float64) {
		call[struct{}](b, "Input.dispatchMouseEvent", `{"type": %q, "x": %f, "y": %f, "button": "left", "clickCount": 1}`, event, x, (box.Top+box.Bottom)/2)
	}
	mouse("mousePressed", box.Left-distance)
	mouse("mouseMoved", (box.Left+box.Right)/2)
	mouse("mouseMoved", box.Right-1)
	mouse("mouseReleased", box.Right-1)
	return read[string](b, `true`, `getSelection().toString()`)
}

func TestDragFromLeftOfANameSelectsOnlyThatName(t *testing.T) {
	t.Parallel()
	b, url := startDeadlock(t, "order:42", "order:43")
	for query, selectors := range map[string][]string{
		"":               {"#locks td:first-child a", "#waits td:first-child a"},
		"?lock=order:42": {"#holders td:first-child", "#holds td:first-child", "#waits td:first-child"},
	} {
		b.open(url + query)
		b.await(fmt.Sprintf(isLoaded+`location.search == %q && document.querySelector("figure.deadlock")`, query))
		b.await(`(window.show = () => {}, true)`) // an update could move the name
		for _, width := range []int{desktopWidth, phoneWidth} {
			b.resize(width)
			for _, selector := range selectors {
				name := read[string](b, `true`, fmt.Sprintf(`[...document.querySelectorAll(%q)].at(-1).firstChild.data`, selector))
				for _, distance := range []float64{2, 10} {
					assert.Equal(t, name, dragOver(b, selector, distance), "%s%s at width %d, from %v px", query, selector, width, distance)
				}
			}
		}
	}
}
