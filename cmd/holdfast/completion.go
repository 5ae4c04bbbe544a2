package main

import (
	"embed"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// completionScripts has one script per shell. Each script only calls the command with completeVerb, so no script
// lists commands or flags.
//
//go:embed completion.bash completion.zsh completion.fish
var completionScripts embed.FS

const (
	// completeVerb is the first argument of a call from a script. The words of the command line follow, up to and
	// including the one being completed. The output has one candidate per line, with a tab before its description.
	completeVerb = "__complete"
	// completeFiles is the only candidate if the shell should complete file names.
	completeFiles = ":files"
)

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

// Help returns the text that kong prints below the summary.
func (completionCmd) Help() string {
	return `Prints a script that completes commands, flags and their values. Completion never contacts Redis.

Examples:

  eval "$(holdfast completion bash)"    # in ~/.bashrc
  eval "$(holdfast completion zsh)"     # in ~/.zshrc, after compinit
  holdfast completion fish > ~/.config/fish/completions/holdfast.fish`
}

// Run implements the command.
func (c *completionCmd) Run(p *program) error {
	script, err := completionScripts.ReadFile("completion." + c.Shell)
	if err != nil {
		return err
	}
	_, err = p.stdout.Write(script)
	return err
}

// candidate is a possible completion of a word.
type candidate struct{ word, description string }

// writeCompletions writes the candidates for the last of words.
func writeCompletions(w io.Writer, root *kong.Node, words []string) error {
	if len(words) == 0 {
		words = []string{""}
	}
	current := words[len(words)-1]
	at := cursor{node: root}
	for _, word := range words[:len(words)-1] {
		at.advance(word)
	}
	if at.inCommand(current) {
		_, err := fmt.Fprintln(w, completeFiles)
		return err
	}
	var text strings.Builder
	for _, c := range at.candidates(current) {
		if strings.HasPrefix(c.word, current) {
			summary, _, _ := strings.Cut(c.description, ". ")
			fmt.Fprintf(&text, "%s\t%s\n", c.word, strings.TrimSuffix(summary, "."))
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// cursor is a position in a command line.
type cursor struct {
	node       *kong.Node // the command so far
	arguments  int        // the number of its positional arguments so far
	pending    *kong.Flag // a flag whose value comes next
	flagsEnded bool       // by --
}

func (c *cursor) advance(word string) {
	child := slices.IndexFunc(c.node.Children, func(n *kong.Node) bool { return n.Name == word })
	switch {
	case c.pending != nil:
		c.pending = nil
	case word == "--", c.inCommand(word):
		c.flagsEnded = true
	case c.isFlag(word):
		if f := c.flag(word); f != nil && !f.IsBool() {
			c.pending = f
		}
	case child >= 0:
		c.node = c.node.Children[child]
	default:
		c.arguments++
	}
}

func (c *cursor) isFlag(word string) bool { return !c.flagsEnded && strings.HasPrefix(word, "-") }

// argument returns the next positional argument, or nil.
func (c *cursor) argument() *kong.Positional {
	if c.arguments >= len(c.node.Positional) {
		return nil
	}
	return c.node.Positional[c.arguments]
}

// inCommand reports whether word belongs to the command line that run executes.
func (c *cursor) inCommand(word string) bool {
	arg := c.argument()
	return c.pending == nil && !c.isFlag(word) && arg != nil && arg.PassthroughMode != kong.PassThroughModeNone
}

func (c *cursor) flags() []*kong.Flag { return slices.Concat(c.node.AllFlags(true)...) }

// flag returns the flag that word names, or nil.
func (c *cursor) flag(word string) *kong.Flag {
	for _, f := range c.flags() {
		if word == "--"+f.Name || word == "-"+string(f.Short) {
			return f
		}
	}
	return nil
}

// candidates returns the words that are valid at the cursor, given the start of the word.
func (c *cursor) candidates(current string) []candidate {
	var all []candidate
	name, _, hasValue := strings.Cut(current, "=")
	switch {
	case c.pending != nil:
		return values("", c.pending.Value)
	case c.isFlag(current) && hasValue && c.flag(name) != nil:
		return values(name+"=", c.flag(name).Value)
	case c.isFlag(current):
		for _, f := range c.flags() {
			all = append(all, candidate{"--" + f.Name, f.Help})
		}
	case c.argument() != nil:
		return values("", c.argument())
	default:
		for _, n := range c.node.Children {
			if !n.Hidden {
				all = append(all, candidate{n.Name, n.Help})
			}
		}
	}
	return all
}

// values returns the values of an enum, or of a flag with a placeholder of the form a|b.
func values(prefix string, v *kong.Value) []candidate {
	var words []string
	switch {
	case v.Enum != "":
		words = v.EnumSlice()
	case v.Flag != nil && strings.Contains(v.Flag.PlaceHolder, "|"):
		words = strings.Split(v.Flag.PlaceHolder, "|")
	}
	var all []candidate
	for _, word := range words {
		all = append(all, candidate{word: prefix + word})
	}
	return all
}
