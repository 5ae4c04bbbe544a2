package examples

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// imports lists the packages that a snippet in the documentation may use without importing them.
var imports = []string{
	"cmp", "context", "database/sql", "errors", "fmt", "log", "log/slog", "os", "strings", "sync", "time",
	"github.com/go-co-op/gocron/v2", "github.com/robfig/cron/v3", "golang.org/x/sync/errgroup",
	"github.com/holdfast-go/holdfast", "github.com/holdfast-go/holdfast/fence", "github.com/holdfast-go/holdfast/relection", "github.com/holdfast-go/holdfast/rlock", "github.com/holdfast-go/holdfast/schedule",
	"github.com/holdfast-go/holdfast/holdfastotel", "github.com/redis/go-redis/v9",
	"github.com/holdfast-go/holdfast/rlimiter", "github.com/holdfast-go/holdfast/rquota", "github.com/holdfast-go/holdfast/rsemaphore",
	"net/http", "testing", "testing/synctest", "github.com/holdfast-go/holdfast/rgroup", "github.com/holdfast-go/holdfast/holdfasthttp", "github.com/holdfast-go/holdfast/holdfasttest",
}

// declarations is the file that declares what all snippets may use.
const declarations = `package docs

import (
	"context"
	"database/sql"
	"net/http"
	"testing"
	"time"
)

type (
	Order   struct{ ID string }
	Receipt struct{}
	Token   struct{}
)

var (
	order   Order
	balance any
	db      *sql.DB
	ErrBusy error

	id, tenant, part string
	estimate, amount int64
	t               *testing.T
	feeds           []string
	store           interface{ Get(context.Context, string) (Token, bool, error) }
	refreshAndStore func(context.Context, string) (Token, error)
	follow          func(context.Context, string, func(context.Context, string) error) error
	send, importPart func(context.Context, string) error
	limitOf         func(string) (int64, context.Context)
	enqueueParts    func(string, int)
	buildReport     func(context.Context, time.Time) (string, error)
	charge          func(context.Context, Order) ([]byte, error)
	getCached       func(context.Context) (int64, bool, error)
	readAndCache    func(context.Context) (int64, error)

	bank interface {
		Balance(context.Context, string) (int64, error)
		SetBalance(context.Context, string, int64) error
	}
	prices interface {
		DeleteCached(context.Context, string) error
		Set(context.Context, string, int64) error
	}

	migrate         func(context.Context) error
	serve, consume  func(context.Context) error
	mux             http.ServeMux
	placeOrder      http.Handler

	accountOf, planOf   func(*http.Request) string
	authenticate, limit func(http.Handler) http.Handler
)

func inTx(context.Context, *sql.DB, func(*sql.Tx) (Receipt, error)) (r Receipt, err error) { return }

func callAPI(context.Context) (used int64, retryAfter time.Duration, err error) { return }

func ship(context.Context, any) error   { return nil }
func report(context.Context) error      { return nil }
func reportFor(context.Context, time.Time) error { return nil }
func importUntil(context.Context) error { return nil }
func importAs(context.Context, int64) error { return nil }
func requeue(context.Context, any) error { return nil }
`

// template turns a snippet into a Go file. Its verbs take the added imports, the snippet's own, and the code.
const template = `package docs

import (
%s)

%s

func _(ctx context.Context, client *holdfast.Client) (err error) {
	{
%s
		_ = err
	}
	return err
}
`

// Every Go snippet in the documentation compiles. They form one package, which is much faster than one each.
func TestCodeInDocs(t *testing.T) {
	t.Parallel()
	files := map[string]string{"declarations.go": declarations, "from-others.md-tables.go": program(callsInTables(t))}
	guide, err := filepath.Glob("../docs/guide/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, guide)
	reference, err := filepath.Glob("../docs/*.md")
	require.NoError(t, err)
	for i, page := range slices.Concat([]string{"../README.md"}, guide, reference) {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(text), -1)
		for n, block := range blocks {
			files[fmt.Sprintf("%s-%d-%d.go", filepath.Base(page), i, n+1)] = program(block[1])
		}
	}
	dir, args := t.TempDir(), []string{"build", fmt.Sprint("-race=", race), "-o", os.DevNull}
	for name, text := range files {
		args = append(args, filepath.Join(dir, name))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// callsInTables returns a snippet with the calls in the right-hand column of the migration tables.
func callsInTables(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../docs/from-others.md")
	require.NoError(t, err)
	var code strings.Builder
	code.WriteString(`var (
	rdb                *redis.Client
	url, n, name       string
	d, ttl, total      time.Duration
	lock, a, b, c      = client.Lock(name), client, client, client
	hold, _            = lock.Lock(ctx)
)
_, _, _, _, _, _, _, _, _ = rdb, url, n, d, ttl, total, a, b, c
`)
	calls := 0
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(line, " | ")
		if len(cells) != 2 || !strings.HasPrefix(line, "| `") {
			continue
		}
		for _, span := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			switch call := span[1]; {
			case strings.Contains(call, ":="):
				code.WriteString("{ " + call + "; _, _ = hold, err }\n")
			case strings.HasPrefix(call, "max("):
				code.WriteString("_ = " + call + "\n")
			case strings.HasSuffix(call, ")"):
				code.WriteString(call + "\n")
			case strings.HasPrefix(call, "holdfast."):
				code.WriteString("_ = " + call + "\n")
			default:
				continue
			}
			calls++
		}
	}
	require.Greater(t, calls, 25)
	return code.String()
}

// program turns a snippet, which may start with imports or be a whole program, into a Go file.
func program(code string) string {
	if whole, ok := strings.CutPrefix(code, "package main\n"); ok {
		return "package docs\n" + whole
	}
	own := ""
	if strings.HasPrefix(code, "import ") {
		own, code, _ = strings.Cut(code, "\n)\n\n")
		own += "\n)"
	}
	more, uses := "", regexp.MustCompile(`(?m)(^|\s)//.*`).ReplaceAllString(template+code, "")
	for _, path := range imports {
		name := regexp.MustCompile(`/v\d$`).ReplaceAllString(path, "")
		name = strings.TrimPrefix(name[strings.LastIndex(name, "/")+1:], "go-")
		if !strings.Contains(own, `"`+path+`"`) && regexp.MustCompile(`\b`+name+`\.`).MatchString(uses) {
			more += fmt.Sprintf("\t%q\n", path)
		}
	}
	code = strings.ReplaceAll(code, "{ … }", `{ panic("") }`)
	for _, made := range regexp.MustCompile(`(?m)^(\w+), err :=`).FindAllStringSubmatch(code, -1) {
		code += "_ = " + made[1] + "\n"
	}
	return fmt.Sprintf(template, more, own, code)
}
