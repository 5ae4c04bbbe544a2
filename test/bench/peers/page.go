package main

import (
	"bytes"
	"context"
	_ "embed"
	"fmt"
	"math"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"text/template"
	"time"

	"github.com/redis/go-redis/v9"
)

//go:embed page.md.tmpl
var pageText string

// page is what the template reads.
type page struct {
	Rows             []row
	Contestants      []contestant
	Duels            []duelTable
	QuotaContestants []contestant
	Server           string
	Rounds           int
	Time             time.Duration
}

// duelTable is the results of a duel.
type duelTable struct {
	duel
	Rows []row
}

// Ahead is row.Ahead for one of its rows.
func (t duelTable) Ahead(r row) string { return r.verdict(1, t.Contestants[1].Name) }

func (p page) markdown() ([]byte, error) { return render(pageText, p) }

func render(text string, data any) ([]byte, error) {
	t, err := template.New("page").Funcs(template.FuncMap{"number": number}).Parse(text)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = t.Execute(&b, data)
	return b.Bytes(), err
}

// Machine describes where and when the figures were measured, and with which code.
func (p page) Machine() string {
	return fmt.Sprintf("%d processors (%s), %s/%s, %s, %s, holdfast at %s",
		runtime.NumCPU(), processorModel(), runtime.GOOS, runtime.GOARCH, runtime.Version(), time.Now().UTC().Format(time.DateOnly), commit())
}

// commit names the commit of the working tree, and says if its code has changed since.
func commit() string {
	hash, err := exec.Command("git", "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return "an unknown commit"
	}
	changes, err := exec.Command("git", "status", "--porcelain", "--", ":/*.go", ":/*.lua").Output()
	if err != nil || len(changes) > 0 {
		return fmt.Sprintf("commit %s with changes", bytes.TrimSpace(hash))
	}
	return fmt.Sprintf("commit %s", bytes.TrimSpace(hash))
}

// processorModel returns the name that Linux reports for the processor.
func processorModel() string {
	info, err := os.ReadFile("/proc/cpuinfo")
	match := regexp.MustCompile(`model name\s*: (.+)`).FindSubmatch(info)
	if err != nil || match == nil {
		return "unknown model"
	}
	return string(match[1])
}

// Version returns the version of a module linked into this program.
func (p page) Version(module string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == module && module != contestants[0].Module {
				return m.Version
			}
		}
	}
	return "this repository"
}

func serverVersion(ctx context.Context, addr string) (string, error) {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	info, err := rdb.InfoMap(ctx, "server").Result()
	if v := info["Server"]["valkey_version"]; v != "" {
		return "Valkey " + v, err
	}
	return "Redis " + info["Server"]["redis_version"], err
}

// row is one figure of one workload, with a cell for each contestant.
type row struct {
	Work, Figure string
	Cells        []series
}

// better returns how many times better one contestant is than another.
func (r row) better(one, other int) float64 {
	if r.Figure == rate {
		return median(r.Cells[one]) / median(r.Cells[other])
	}
	return median(r.Cells[other]) / median(r.Cells[one])
}

// Ahead reports whether holdfast or the best other library is ahead, and by what factor.
func (r row) Ahead() string {
	rival := 1
	for i := range r.Cells[:len(r.Cells)-1] { // the last contestant is not a library
		if i > 0 && r.better(i, rival) > 1 {
			rival = i
		}
	}
	if others := r.Cells[1 : len(r.Cells)-1]; r.better(0, rival) > 1 { // a lead must be beyond the spread of every library
		if i := slices.IndexFunc(others, r.Cells[0].overlaps); i >= 0 {
			rival = 1 + i
		}
	}
	return r.verdict(rival, contestants[rival].Name)
}

// verdict names holdfast or its rival if their spreads are apart, and the factor shows in one decimal.
func (r row) verdict(rival int, name string) string {
	switch {
	case len(r.Cells[0]) < leastRounds:
		return "too few rounds"
	case r.Cells[0].overlaps(r.Cells[rival]):
		return "none"
	}
	return leader(r.better(0, rival), 1.05, name)
}

func (r row) medians() (values []float64) {
	for _, cell := range r.Cells {
		values = append(values, median(cell))
	}
	return values
}

// number formats f with three significant digits and thousands separators.
func number(f float64) string {
	if f == 0 {
		return "0"
	}
	unit := math.Pow(10, 2-math.Floor(math.Log10(f)))
	f = math.Round(f*unit) / unit
	s := strconv.FormatFloat(f, 'f', -1, 64)
	for i := len(s) - 3; f >= 1000 && i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// pictureHead defines colors for light and dark pages.
const pictureHead = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" role="img" aria-label="holdfast beside other libraries">
<style>
text { font: 13px system-ui, sans-serif; fill: #24292f }
.title { font-weight: 600 }
rect { fill: #8c959f }
.ours { fill: #0969da }
.back { fill: #fff }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 }
.ours { fill: #4493f8 }
.back { fill: #161b22 }
}
</style>
<rect class="back" width="100%%" height="100%%"/>
`

// picture draws the rows as SVG: a group of bars for each, two groups side by side.
func picture(rows []row) []byte {
	const width, bar, longest = 460, 22, 240 // of a group, from bar to bar, of a bar
	height := bar*len(contestants) + 60
	var b bytes.Buffer
	fmt.Fprintf(&b, pictureHead, 2*width, (len(rows)+1)/2*height+20)
	for i, r := range rows {
		hint := "shorter is better"
		if r.Figure == rate {
			hint = "longer is better"
		}
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", i%2*width+20, i/2*height+30)
		fmt.Fprintf(&b, `<text class="title">%s</text><text y="18">%s: %s</text>`+"\n", r.Work, r.Figure, hint)
		for c, v := range r.medians() {
			class := ""
			if c == 0 {
				class = ` class="ours"`
			}
			y, long := 30+c*bar, math.Max(1, longest*v/slices.Max(r.medians()))
			fmt.Fprintf(&b, `<text y="%d">%s</text><rect%s x="105" y="%d" width="%.1f" height="16"/><text x="%.1f" y="%d">%s</text>`+"\n",
				y+13, contestants[c].Name, class, y, long, 111+long, y+13, number(v))
		}
		b.WriteString("</g>\n")
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}
