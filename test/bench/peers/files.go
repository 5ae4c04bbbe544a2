package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

const pageFile = "benchmarks.md"

// section is the name of a part of the page that has its own template, and is written separately.
type section string

const (
	namesSection  section = "names"
	loadSection   section = "load"
	replaySection section = "replay"
	fleetSection  section = "fleet"
	costSection   section = "cost"
)

const (
	afterNames    = "holdfast, three other libraries" // follows namesSection
	afterSections = "## Versions and settings\n"      // follows the other sections
	// firstUntemplated begins the rest of the page, whose figures come from the commands that it names.
	firstUntemplated = "\n## Load shedding\n"
)

// pattern matches the section. The submatch is the text between its markers.
func (s section) pattern() *regexp.Regexp {
	return regexp.MustCompile(fmt.Sprintf(`(?s)<!-- BEGIN %[1]s[^\n]*\n(.*)<!-- END %[1]s -->`, s))
}

// writePage writes the page and its chart to dir. It keeps the sections of the page that is there.
func writePage(dir string, text, chart []byte) error {
	path := filepath.Join(dir, pageFile)
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, s := range []section{namesSection, loadSection, replaySection, fleetSection, costSection} {
		if kept := s.pattern().FindSubmatch(old); kept != nil {
			if text, err = s.replace(text, kept[1]); err != nil {
				return err
			}
		}
	}
	if at := bytes.Index(old, []byte(firstUntemplated)); at >= 0 {
		text = slices.Concat(text, old[at:])
	}
	return errors.Join(os.WriteFile(path, text, 0o644), os.WriteFile(filepath.Join(dir, "benchmarks.svg"), chart, 0o644))
}

// write replaces the section of the page in dir, and writes its chart, unless that is nil.
func (s section) write(dir string, body, chart []byte) error {
	path := filepath.Join(dir, pageFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if text, err = s.replace(text, body); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if err := os.WriteFile(path, text, 0o644); err != nil || chart == nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "benchmarks-"+string(s)+".svg"), chart, 0o644)
}

// printTables prints the tables of a section with their titles, and its results of one line, but none of its prose.
func printTables(out io.Writer, text []byte) error {
	tables := regexp.MustCompile(`(?m)^(\*\*.*\n\n)?(\|.*\n)+\n?|^\*\*.*:\*\* .*\n\n?`).FindAll(text, -1)
	_, err := out.Write(slices.Concat(tables...))
	return err
}

// replace returns the page text with body as its section. It adds the section if it is missing.
func (s section) replace(text, body []byte) ([]byte, error) {
	if at := s.pattern().FindSubmatchIndex(text); at != nil {
		return slices.Concat(text[:at[2]], body, text[at[3]:]), nil
	}
	at, target := bytes.Index(text, []byte(afterSections)), s
	if s == namesSection {
		at, target = bytes.Index(text, []byte(afterNames)), loadSection
	}
	if at < 0 {
		return nil, fmt.Errorf("the page has no markers for the section %q, and no place for them: run make bench PART=peers first", s)
	}
	added := fmt.Appendf(nil, "<!-- BEGIN %[1]s: written by `make bench PART=%[3]s` from test/bench/peers/%[1]s.md.tmpl -->\n%[2]s<!-- END %[1]s -->\n\n", s, body, target)
	return slices.Concat(text[:at], added, text[at:]), nil
}
