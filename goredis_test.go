package holdfast_test

import (
	"context"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A package from which a client type of go-redis is reachable compiles the wrappers of its methods again, which takes
// seconds. Reflection doesn't show unexported methods, so this test reads what the compiler exports.
func TestNoTypeOfGoRedisIsReachableFromAClient(t *testing.T) {
	t.Parallel()
	lookup := func(path string) (io.ReadCloser, error) {
		file, err := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.Export}}", path).Output()
		if err != nil {
			return nil, err
		}
		return os.Open(strings.TrimSpace(string(file)))
	}
	root, err := importer.ForCompiler(token.NewFileSet(), "gc", lookup).Import("github.com/holdfast-go/holdfast")
	require.NoError(t, err)
	for _, name := range root.Scope().Names() {
		if object := root.Scope().Lookup(name); object.Exported() {
			path := pathToGoRedis(object.Type(), make(map[types.Type]bool))
			require.Equal(t, name == "New" || name == "Dial", path != "", "%s%s", name, path)
		}
	}
}

// pathToGoRedis returns the fields and methods that lead from t to a type of go-redis, or "".
func pathToGoRedis(t types.Type, seen map[types.Type]bool) string {
	if seen[t] {
		return ""
	}
	seen[t] = true
	var members []types.Object
	unnamed := func(t types.Type) { members = append(members, types.NewVar(token.NoPos, nil, "_", t)) }
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if pkg := t.Obj().Pkg(); pkg != nil && strings.Contains(pkg.Path(), "/go-redis/") {
			return ": " + t.String()
		}
		unnamed(t.Underlying())
		for arg := range t.TypeArgs().Types() {
			unnamed(arg)
		}
		for method := range t.Methods() {
			members = append(members, method)
		}
	case *types.Struct:
		for field := range t.Fields() {
			members = append(members, field)
		}
	case *types.Interface:
		for method := range t.Methods() {
			members = append(members, method)
		}
	case *types.Signature:
		unnamed(t.Params())
		unnamed(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			unnamed(v.Type())
		}
	case *types.Map:
		unnamed(t.Key())
		unnamed(t.Elem())
	case interface{ Elem() types.Type }:
		unnamed(t.Elem())
	}
	for _, member := range members {
		if path := pathToGoRedis(member.Type(), seen); path != "" {
			return strings.TrimSuffix("."+member.Name(), "._") + path
		}
	}
	return ""
}

// Only static types are hidden. An error still wraps that of go-redis, whichever way its command has taken.
func TestErrorsWrapThoseOfGoRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	require.NoError(t, server.Client(t).Do(t.Context(), "acl", "setuser", "default", "-@read", "-@scripting", "-@keyspace").Err())
	rdb := server.Client(t)
	c, err := holdfast.New(rdb, clienttest.Options()...)
	require.NoError(t, err)
	defer c.Close()
	calls := map[string]func(context.Context) error{
		"script":   func(ctx context.Context) error { _, err := c.Lock("a").TryLock(ctx); return err },
		"numbered": func(ctx context.Context) error { return c.Semaphore("b").TryAcquire(ctx, 1) },
		"query":    func(ctx context.Context) error { _, err := c.Lock("a").IsLocked(ctx); return err },
		"scan":     func(ctx context.Context) error { _, err := c.ReportedPrefixes(ctx); return err },
		"ping":     c.Ping,
	}
	for name, call := range calls {
		err := call(t.Context())
		require.ErrorIs(t, err, holdfast.ErrDenied, name)
		require.ErrorAs(t, err, new(redis.Error), name)
	}
	require.NoError(t, rdb.Close())
	for name, call := range calls {
		err := call(t.Context())
		require.ErrorIs(t, err, holdfast.ErrClosed, name)
		require.ErrorIs(t, err, redis.ErrClosed, name)
	}
}
