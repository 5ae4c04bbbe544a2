package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

const pageFile = "benchmarks.md"

// section is the name of a part of the page that a template writes. The rest of the page is edited directly.
type section string

const (
	peersSection  section = "peers"
	namesSection  section = "names"
	loadSection   section = "load"
	replaySection section = "replay"
	fleetSection  section = "fleet"
	costSection   section = "cost"
)

// publish renders a template, and makes it the section of the page in dir. If dir is empty, it prints the tables instead.
func (s section) publish(dir, template string, data any) error {
	body, err := render(template, data)
	if err != nil {
		return err
	}
	if dir == "" {
		return printTables(os.Stdout, body)
	}
	path := filepath.Join(dir, pageFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	at := regexp.MustCompile(fmt.Sprintf(`(?s)<!-- BEGIN %[1]s[^\n]*\n(.*)<!-- END %[1]s -->`, s)).FindSubmatchIndex(text)
	if at == nil {
		return fmt.Errorf("%[1]s has no markers for this section: add the lines <!-- BEGIN %[2]s --> and <!-- END %[2]s -->", path, s)
	}
	return os.WriteFile(path, slices.Concat(text[:at[2]], body, text[at[3]:]), 0o644)
}

// printTables prints the tables of a section with their titles, and its results of one line, but none of its prose.
func printTables(out io.Writer, text []byte) error {
	tables := regexp.MustCompile(`(?m)^(\*\*.*\n\n)?(\|.*\n)+\n?|^\*\*.*:\*\* .*\n\n?`).FindAll(text, -1)
	_, err := out.Write(slices.Concat(tables...))
	return err
}
