package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// completions returns the candidates for the end of line.
func completions(t *testing.T, line string) []string {
	t.Helper()
	code, stdout, stderr := inProcess(nil, append([]string{completeVerb}, strings.Split(line, " ")...)...)
	require.Zero(t, code, stderr)
	var words []string
	for l := range strings.Lines(stdout) {
		word, _, _ := strings.Cut(strings.TrimSpace(l), "\t")
		words = append(words, word)
	}
	return words
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"dem":                    "demo",
		"-v --redis ls un":       "unlock",
		"help ins":               "inspect",
		"ls --s":                 "--stuck --stuck-after --sort",
		"ls --sort ":             "name age time waiting",
		"ls --sort=t":            "--sort=time",
		"ls --redis ":            "",
		"ls --nonsense=":         "",
		"completion ":            "bash zsh fish",
		"run ":                   "",
		"run --wait 1s ":         "",
		"run ls --wa":            "--wait --watchdog",
		"run x ":                 completeFiles,
		"run x -- --wa":          completeFiles,
		"run x -q ./job.sh --wa": completeFiles,
	} {
		require.Equal(t, want, strings.Join(completions(t, line), " "), line)
	}
}

func TestCompletionHasEveryCommandAndFlag(t *testing.T) {
	t.Parallel()
	parser, err := (&program{}).newParser(&grammar{})
	require.NoError(t, err)
	commands := completions(t, "")
	for _, command := range parser.Model.Children {
		if command.Hidden {
			continue
		}
		require.Contains(t, commands, command.Name)
		flags := completions(t, command.Name+" -")
		for _, f := range append(command.Flags, parser.Model.Flags...) {
			require.Contains(t, flags, "--"+f.Name)
		}
	}
}

func TestCompletionScripts(t *testing.T) {
	t.Parallel()
	scripts := make(map[string]string)
	for _, shell := range completions(t, "completion ") {
		code, stdout, stderr := inProcess(nil, "completion", shell)
		require.Zero(t, code, stderr)
		require.Contains(t, stdout, completeVerb)
		scripts[shell] = stdout
	}
	self, err := os.Executable()
	require.NoError(t, err)
	for line, want := range map[string]string{
		"holdfast --redis redis://h:1 ins": "inspect",
		"holdfast ls --sort ":              "name age time waiting",
		"holdfast ls --sort=w":             "waiting",
		"holdfast run a:b -- ":             "",
	} {
		const press = `COMP_LINE=$1 COMP_POINT=${#1} COMP_WORDBREAKS=' :='; _holdfast "$0"; printf %s "${COMPREPLY[*]}"`
		bash := exec.CommandContext(t.Context(), "bash", "-c", scripts["bash"]+press, self, line)
		bash.Env = append(os.Environ(), asProgram+"=1", "GORACE=atexit_sleep_ms=0")
		out, err := bash.Output()
		require.NoError(t, err)
		require.Equal(t, want, string(out), line)
	}
}
