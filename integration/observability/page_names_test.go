package observability

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const tableNames = `[...document.querySelectorAll("#locks a")].map(a => a.innerText)`

// filter submits a filter, and returns the names in the table.
func filter(b *browser, url, text string) []string {
	b.open(url)
	b.await(isLoaded + `!location.search && (document.querySelector("input").focus(), true)`)
	call[struct{}](b, "Input.insertText", `{"text": %q}`, text)
	b.await(`(document.querySelector("form").submit(), true)`)
	return read[[]string](b, isLoaded+`location.search`, tableNames)
}

// startDeadlock makes two clients deadlock until the test ends, and opens their page.
func startDeadlock(t *testing.T, first, second string) (b *browser, url string) {
	srv := redistest.Start(t)
	x, y := clienttest.Open(t, srv.URL()), clienttest.Open(t, srv.URL())
	heldByX, heldByY := lock(t, x, first), lock(t, y, second)
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	calls.Go(func() { _, _ = x.Lock(second).Lock(heldByX.Context()) })
	calls.Go(func() { _, _ = y.Lock(first).Lock(heldByY.Context()) })
	return openPage(t, x)
}

func TestCaptionsOfNamesThatDifferInTheMiddleDiffer(t *testing.T) {
	t.Parallel()
	for kind, side := range map[string]string{"whole in the table": strings.Repeat("n\t", 15), "short in the table": strings.Repeat("n", 150)} {
		t.Run(kind, func(t *testing.T) {
			b, url := startDeadlock(t, side+"a"+side, side+"b"+side)
			captions := read[[]string](b, `document.querySelector("figure.deadlock")`, `[...document.querySelectorAll("figure.deadlock a text")].map(e => e.textContent)`)
			require.Len(t, captions, 2)
			require.NotEqual(t, captions[0], captions[1])
			b.screenshot("captions")
			for _, caption := range captions {
				require.Len(t, filter(b, url, caption), 1, caption)
			}
		})
	}
}

func TestCaptionsFitAndReadAsTheNamesInTheTable(t *testing.T) {
	t.Parallel()
	for kind, format := range map[string]string{
		"Japanese": "請求書の月次締め処理東京都第%d営業部の顧客別売上集計と確認用",
		"tenants":  "billing:invoice:tenant-000%d:monthly-statement",
		"markup":   "<b>bold</b> &amp; </text><script>alert(%d)</script> and more",
		"long":     strings.Repeat("n", 150) + "%d" + strings.Repeat("n", 150),
	} {
		t.Run(kind, func(t *testing.T) {
			b, _ := startDeadlock(t, fmt.Sprintf(format, 1), fmt.Sprintf(format, 2))
			// A machine may lack a Japanese font. In such a font, each character is as wide as the font's size.
			shown := read[struct {
				Names, Captions []string
				Fit             []bool
			}](b, `document.querySelector("figure.deadlock") && `+tableNames+`.length == 2`, `{names: `+tableNames+`,
				captions: [...document.querySelectorAll("figure.deadlock a text")].map(e => e.textContent),
				fit: [...document.querySelectorAll("figure.deadlock rect + text")].map(text => {
					const box = text.previousElementSibling.getBBox(), used = text.getBBox(), size = parseFloat(getComputedStyle(text).fontSize);
					const widths = [...text.childNodes].map(line => size * (line.textContent.match(/[\u3040-\u9fff]/g)?.length ?? 0));
					return used.x + Math.max(used.width, ...widths) <= box.width && used.y + used.height <= box.height;
				})}`)
			b.screenshot("captions-" + kind)
			require.Equal(t, []bool{true, true, true, true}, shown.Fit)
			require.ElementsMatch(t, shown.Names, shown.Captions)
			require.NotEqual(t, shown.Captions[0], shown.Captions[1])
		})
	}
}

func TestNamesThatLookAlikeAreToldApart(t *testing.T) {
	t.Parallel()
	b, _ := startDeadlock(t, "x", "x\ufe0f")
	require.Contains(t, read[string](b, `document.querySelector("section.deadlock")`, `document.querySelector("section.deadlock").innerText`), `"x\ufe0f"`)

	shown := map[string]string{
		"a\nb": `a\nb`, `a\nb`: `a\\nb`, "x": "x", "x\ufe0f": `x\ufe0f`, "x\u3164": `x\u3164`, "x\u2800": `x\u2800`, "x\U000e0100": `x\U000e0100`,
		"caf\u00e9": "caf\u00e9", "cafe\u0301": `cafe\u0301`, "नमस्ते": "नमस्ते",
	}
	c := clienttest.Open(t, redistest.Start(t).URL())
	var want []string
	for name, text := range shown {
		lock(t, c, name)
		want = append(want, text)
	}
	b, url := openPage(t, c)
	require.ElementsMatch(t, want, read[[]string](b, tableNames+`.length == 10`, tableNames))
	b.screenshot("alike")
	for _, text := range want {
		require.Contains(t, filter(b, url, text), text)
	}
}

func TestEllipsisAloneFindsTheNamesThatContainIt(t *testing.T) {
	t.Parallel()
	c := clienttest.Open(t, redistest.Start(t).URL())
	for _, name := range []string{"wait…", "waiter", "…more", strings.Repeat("n", 300)} {
		lock(t, c, name)
	}
	b, url := openPage(t, c)
	for text, want := range map[string][]string{"…": {"wait…", "…more"}, "…*": {"…more"}, "……": nil, "wait…": {"wait…"}} {
		require.Equal(t, want, slices.Sorted(slices.Values(filter(b, url, text))), text)
	}
}
