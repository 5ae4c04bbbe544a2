package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
)

type versionCmd struct{}

// Help returns the text that kong prints below the summary.
func (versionCmd) Help() string {
	return `Shows the versions of the command and the library, and the Go version and platform of the build.

Example:

  holdfast version`
}

// Run implements the command.
func (versionCmd) Run(p *program) error { return writeVersion(p.stdout) }

func writeVersion(w io.Writer) error {
	_, err := fmt.Fprintf(w, "holdfast %s, library %s (%s, %s/%s)\n",
		moduleVersion("github.com/holdfast-go/holdfast/cmd/holdfast"), moduleVersion("github.com/holdfast-go/holdfast"),
		runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}

// moduleVersion returns the version of a module in this binary, or "(devel)" if it was built from a work tree.
func moduleVersion(path string) string {
	const unknown = "(devel)"
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unknown
	}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == path && m.Version != "" {
			return m.Version
		}
	}
	return unknown
}
