package recipes

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // for the job

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

var seeds = flag.Uint64("seeds", 3, "number of histories for each recipe and disturbance")

const guide = "../../../docs/guide"

//go:noinline
func TestMain(m *testing.M) { bubble.Main(m) }

type recipe struct {
	page     string
	workload func(*trial) workload
	prevents []fault
	// except is the sentence of the page that lists the exceptions. It is empty if there are none.
	except string
}

var recipes = map[string]recipe{
	"deposit": {
		"locks.md", deposits(deposit),
		[]fault{lostUpdate, unwantedWrite},
		"The first example loses no update, unless its write times out or outlasts the lock, as in an empty restart.",
	},
	"job queue": {
		"semaphores.md", queuedJobs(runQueuedJob),
		[]fault{overlap},
		"A tenant's jobs then overlap only if a call fails or outlasts its permit, as in an empty restart.",
	},
	"changing limit": {"semaphores.md", changingLimits(runUnderChangingLimit), []fault{overlap, lostPlace}, ""},
	"latch": {
		"semaphores.md", imports(importAndCountDown),
		[]fault{earlyOpening},
		"Only a crash or an empty restart of Redis can then open the latch early.",
	},
	"metered API": {
		"limits.md", meteredCalls(callMeteredAPI),
		[]fault{overLimit, earlyRetry},
		"Low estimates, or lost charges as in an empty restart, can exceed the API's limits.",
	},
	"job": {
		"jobs.md", nightlyReports(runNightly),
		[]fault{repeatedEffect},
		"A crash or a call that fails repeats a run, and an empty restart of Redis can repeat or skip it.",
	},
	"group": {
		"jobs.md", feedWorkers(serveFeeds),
		[]fault{repeatedEffect, overlap},
		"A step then repeats or overlaps only after a crash, an empty restart of Redis, or a call that fails.",
	},
	"token": {
		"patterns.md", tokenUsers,
		[]fault{repeatedEffect},
		"A rotated token is then lost only in a crash, an empty restart of Redis, or a call that fails.",
	},
	"cache": {
		"patterns.md", cachedPrices(changePrice),
		[]fault{staleEntry},
		"An old value then stays only if a write times out or outlasts the lock, as in an empty restart.",
	},
	"consumer": {
		"patterns.md", charges(chargeOnce),
		[]fault{repeatedEffect},
		"A crash, an empty restart of Redis, or a call that fails in any way repeats the charge.",
	},
	"Idempotency": {
		"patterns.md", orderRequests,
		[]fault{repeatedEffect},
		"For 24 hours, or until an empty restart of Redis, a repeated request gets the stored response.",
	},
}

// allows reports whether the recipe's page admits a violation in a disturbance.
func (r recipe) allows(d disturbance, v violation) bool {
	switch {
	case v.fault == unfinished:
		return d == emptyRestart && strings.Contains(r.except, "skip")
	case !slices.Contains(r.prevents, v.fault):
		return true
	case v.fault == unwantedWrite:
		return false
	case d == crash, d == emptyRestart:
		return strings.Contains(strings.ToLower(r.except), string(d))
	}
	return d == serviceHangs && v.afterHang && (strings.Contains(r.except, "times out") || strings.Contains(r.except, "fails"))
}

// brokenPromises plays one history, and returns the violations that the recipe's page doesn't admit.
func (r recipe) brokenPromises(t *testing.T, d disturbance, seed uint64) (broken []violation) {
	t.Helper()
	bubble.Play(t, func(s *bubble.Scene) {
		history := &trial{Scene: s, disturbance: d, hungAt: make(map[string]time.Time)}
		history.plan, history.random = rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
		history.play(r.workload(history))
		broken = slices.DeleteFunc(history.violations, func(v violation) bool { return r.allows(d, v) })
	})
	return broken
}

func TestRecipesKeepTheirPromises(t *testing.T) {
	t.Parallel()
	for name, r := range recipes {
		for _, d := range disturbances {
			for seed := range *seeds {
				t.Run(fmt.Sprint(name, "/", d, "/", seed), func(t *testing.T) {
					t.Parallel()
					if broken := r.brokenPromises(t, d, seed); len(broken) > 0 {
						t.Errorf("%d violations; the first: %s", len(broken), broken[0].text)
					}
				})
			}
		}
	}
}

func TestTrapsBreakThosePromises(t *testing.T) {
	t.Parallel()
	const maxSeeds = 30 // most traps need one
	for _, trap := range []struct {
		recipe   string
		workload func(*trial) workload
		under    disturbance
		gives    fault
	}{
		{"deposit", deposits(depositUnshielded), callersLeave, lostUpdate},
		{"deposit", deposits(depositWithShieldedDo), callersLeave, unwantedWrite},
		{"deposit", deposits(depositWithShieldedDo), rollingDeploy, lostUpdate},
		{"job queue", queuedJobs(runQueuedJobUnshielded), rollingDeploy, overlap},
		{"changing limit", changingLimits(runWithShortWaits), serviceRefuses, lostPlace},
		{"latch", imports(countDownAtEachDelivery), rollingDeploy, earlyOpening},
		{"metered API", meteredCalls(settleBeforeThePause), serviceRefuses, earlyRetry},
		{"metered API", meteredCalls(settleBeforeThePause), callersLeave, earlyRetry},
		{"metered API", meteredCalls(settleBeforeThePause), callersLeave, overLimit},
		{"job", nightlyReports(runNightlyUnshielded), rollingDeploy, repeatedEffect},
		{"group", feedWorkers(serveFeedsWithTheShardsContext), rollingDeploy, repeatedEffect},
		{"group", feedWorkers(serveFeedsWithTheShardsContext), rollingDeploy, overlap},
		{"cache", cachedPrices(changePriceWithoutTheLock), rollingDeploy, staleEntry},
		{"cache", cachedPrices(changePriceBeforeTheLock), callersLeave, staleEntry},
		{"consumer", charges(chargeUnshielded), rollingDeploy, repeatedEffect},
		{"consumer", charges(chargeUnshielded), serviceHangs, unfinished},
	} {
		t.Run(fmt.Sprint(trap.recipe, "/", trap.under, "/", trap.gives), func(t *testing.T) {
			t.Parallel()
			r := recipes[trap.recipe]
			r.workload = trap.workload
			for seed := range uint64(maxSeeds) {
				if slices.ContainsFunc(r.brokenPromises(t, trap.under, seed), func(v violation) bool { return v.fault == trap.gives }) {
					t.Logf("found with seed %d", seed)
					return
				}
			}
			t.Error("the trial doesn't find the fault")
		})
	}
}

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func TestPagesListTheExceptions(t *testing.T) {
	t.Parallel()
	for _, r := range recipes {
		assert.True(t, strings.Contains(readPage(t, filepath.Join(guide, r.page)), r.except), "%s lacks %q", r.page, r.except)
	}
}

func TestPagesShowTheCodeOfTheTrial(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob(guide + "/*.md")
	require.NoError(t, err)
	var text strings.Builder
	for _, page := range pages {
		text.WriteString(readPage(t, page))
	}
	source, positions := readPage(t, "pages_test.go"), token.NewFileSet()
	file, err := parser.ParseFile(positions, "", source, 0)
	require.NoError(t, err)
	for _, declaration := range file.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok {
			body := source[positions.Position(f.Body.Lbrace).Offset+1 : positions.Position(f.Body.Rbrace).Offset]
			block, _, _ := strings.Cut(strings.ReplaceAll(body, "\n\t", "\n"), "// end of the block")
			assert.True(t, strings.Contains(text.String(), "```go"+block+"```"), "no page of the guide shows the code of %s:%s", f.Name, block)
		}
	}
}
