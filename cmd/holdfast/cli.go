package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

const urlVariable = "HOLDFAST_REDIS_URL"

type grammar struct {
	Redis   string      `placeholder:"URL" help:"Redis URL: redis://[user:password@]host:port/db, rediss:// (TLS), unix:///socket, redis+sentinel://h1,h2/db?master=name, redis+cluster://h1,h2. Default: $$HOLDFAST_REDIS_URL. Unlike this flag, the variable is not visible to other users of the machine."`
	Prefix  string      `type:"name" placeholder:"PREFIX" help:"Key prefix of your application, as in WithPrefix. Ages, lines and deadlocks are shown only for this prefix. Names may then be written without it."`
	Verbose bool        `short:"v" help:"Log client activity to stderr, such as failed renewals and broken connections."`
	Help    helpFlag    `short:"h" help:"Show help for holdfast or for a command."`
	Version versionFlag `help:"Show the version."`

	Run      runCmd        `cmd:"" help:"Run a command while holding a lock."`
	Ls       lsCmd         `cmd:"" help:"List locks and other primitives."`
	Inspect  inspectCmd    `cmd:"" help:"Show a lock's holders, waiters and remaining lease."`
	Watch    watchCmd      `cmd:"" help:"Show a lock's state as it changes, until Ctrl-C."`
	Waits    waitsCmd      `cmd:"" help:"Show who waits for whom, since when and at which line, and deadlocks."`
	UI       uiCmd         `cmd:"" name:"ui" help:"Serve a web page with the locks, waits and deadlocks."`
	Unlock   unlockCmd     `cmd:"" help:"Release a lock by force."`
	Reset    resetCmd      `cmd:"" help:"Clear a quota's usage, and end its pause."`
	Doctor   doctorCmd     `cmd:"" help:"Check whether locks will work on this Redis, and say what to fix."`
	Demo     demoCmd       `cmd:"" help:"Demonstrate locking with three processes, one of which is killed."`
	Complete completionCmd `cmd:"" name:"completion" help:"Print a completion script for bash, zsh or fish."`
	DemoPod  podCmd        `cmd:"" hidden:""`
	Versions versionCmd    `cmd:"" name:"version" help:"Show the version."`
}

const about = `Distributed locks on Redis, for the command line.

A lock is one Redis key in Redisson's layout, so Go, Java and shell scripts can share it. A name is the full key: if a service uses WithPrefix("app:") and locks order:1, the name here is app:order:1. With --prefix app: it can also be order:1. If a name itself begins with the prefix, run holds both readings, and the other commands use the one that exists.`

// commandPath returns the command that a parse error belongs to, such as "holdfast run".
func commandPath(err error) string {
	var parseErr *kong.ParseError
	if errors.As(err, &parseErr) && parseErr.Context != nil {
		if node := parseErr.Context.Selected(); node != nil {
			return node.FullPath()
		}
	}
	return "holdfast"
}

// printHelp prints kong's help. For run it replaces the usage line with one that shows where flags go.
func printHelp(o kong.HelpOptions, ctx *kong.Context) error {
	node := ctx.Selected()
	if node == nil || node.Name != "run" {
		return kong.DefaultHelpPrinter(o, ctx)
	}
	var text bytes.Buffer
	out := ctx.Stdout
	ctx.Stdout = &text
	err := kong.DefaultHelpPrinter(o, ctx)
	ctx.Stdout = out
	_, rest, _ := strings.Cut(text.String(), "\n")
	_, werr := fmt.Fprintf(out, "Usage: holdfast run [flags] NAME [flags] -- COMMAND [ARG ...]\n%s", rest)
	return errors.Join(err, werr)
}

// versionFlag prints the version before the other arguments are validated.
type versionFlag bool

// BeforeReset implements a kong hook.
func (versionFlag) BeforeReset(ctx *kong.Context) error {
	return errors.Join(errHelp, writeVersion(ctx.Stdout))
}

// helpFlag prints the help before the other arguments are validated.
type helpFlag bool

var errHelp = errors.New("help or version was printed")

// BeforeReset implements a kong hook.
func (helpFlag) BeforeReset(ctx *kong.Context) error {
	return errors.Join(errHelp, ctx.PrintUsage(false))
}

// program holds the streams, environment and global flags that every command uses.
type program struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	env            environ
	redisFlag      string
	prefix         string
	verbose        bool
	diagnoses      bool // the output has the warnings about the set-up, so stderr needn't
	args           []string
}

// Main runs the program and returns its exit code.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	redis.SetLogger(holdfast.RedisLogger(slog.New(slog.DiscardHandler))) // the library returns connection errors anyway
	p := &program{stdin: stdin, stdout: stdout, stderr: stderr, env: env, args: args}
	return p.exitCode(p.run(args))
}

// run parses the arguments and runs the command that they name.
func (p *program) run(args []string) error {
	var g grammar
	parser, err := p.newParser(&g)
	switch {
	case err != nil:
		return err
	case len(args) == 0: // still a usage error, so that a script with an empty variable fails
		return cmp.Or(p.run([]string{"--help"}), error(exitError{code: exitUsage}))
	case args[0] == completeVerb:
		return writeCompletions(p.stdout, parser.Model.Node, args[1:])
	case args[0] == "help": // as with go and git
		args = append([]string{"--help"}, args[1:]...)
	}
	ctx, err := parser.Parse(args)
	switch {
	case errors.Is(err, errHelp):
		return nil
	case err != nil:
		return usage("%w (see %s --help)", cmp.Or(missingDashError(parser, args), redactedError(parser, args)), commandPath(err))
	}
	p.redisFlag, p.prefix, p.verbose = g.Redis, g.Prefix, g.Verbose
	return ctx.Run(p)
}

func (p *program) newParser(g *grammar) (*kong.Kong, error) {
	return kong.New(g,
		kong.Name("holdfast"), kong.Description(about), kong.Writers(p.stdout, p.stderr),
		kong.NoDefaultHelp(), kong.Help(printHelp), kong.ConfigureHelp(kong.HelpOptions{Compact: true, WrapUpperBound: 80}),
		kong.KindMapper(reflect.String, kong.MapperFunc(decodeString)),
		kong.NamedMapper("name", kong.MapperFunc(decodeName)),
		kong.TypeMapper(reflect.TypeFor[time.Duration](), kong.MapperFunc(decodeDuration)))
}

// warnf writes a line to stderr with the prefix "holdfast: ". Library errors already have that prefix.
// It masks the password of any Redis URL among the arguments.
func (p *program) warnf(format string, args ...any) {
	text := strings.TrimPrefix(fmt.Sprintf(format, args...), "holdfast: ")
	fmt.Fprintf(p.stderr, "holdfast: %s\n", newRedactor(p.args).Replace(text))
}

// redisURL returns the URL from the flag or the environment, or "" if neither is set.
func (p *program) redisURL() string {
	return cmp.Or(p.redisFlag, p.env.get(urlVariable))
}
