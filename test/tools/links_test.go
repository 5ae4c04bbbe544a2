package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan  = regexp.MustCompile("`[^`\n]*`")
	// link matches the target of an inline link or an image, and of a link's definition.
	link     = regexp.MustCompile(`(?m)(?:\]\(|^\[[^\]]+\]: +)([^)\s]+)`)
	linkText = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	heading  = regexp.MustCompile(`(?m)^#{1,6} +(.+?) *$`)
	// notInAnchor matches what GitHub removes from a heading.
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
	docsPath    = regexp.MustCompile(`\bdocs/[\w/-]+\.md\b(?:#[\w-]+)?`)
)

func TestLinksResolve(t *testing.T) {
	t.Parallel()
	broken, checked := brokenLinks(t, os.DirFS("../.."))
	require.Empty(t, broken)
	require.Greater(t, checked, 200)
}

func TestBrokenLinksAreFound(t *testing.T) {
	t.Parallel()
	const dir = "docs/" // keeps the paths below out of TestLinksResolve
	tree := fstest.MapFS{}
	for name, text := range map[string]string{
		"README.md": "[a](docs/) [b](" + dir + "a.md#unlock---force) [c](https://example.com/gone.md) ![d](gone.png)\n\n[e]: gone.md",
		dir + "a.md": "# `unlock --force`\n## Twice\n## Twice\n## See [that](a.md)\n```sh\n# comment\nf[x](code)\n```\n" +
			"`f[x](code)` [`a`](#twice-1) [b](#see-that) [c](../README.md) [d](#twice-2) [e](#comment) [f](../../out.md)",
		"a.go":        "// See " + dir + "a.md#twice and " + dir + "gone.md.",
		"a.lua":       "-- " + dir + "a.md#gone",
		".ci/a.yml":   "runbook_url: https://example.com/blob/main/" + dir + "gone.md",
		".cache/a.md": "[ignored](gone.md)",
	} {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	broken, _ := brokenLinks(t, tree)
	require.ElementsMatch(t, []string{
		"README.md: gone.png: no such file",
		"README.md: gone.md: no such file",
		dir + "a.md: #twice-2: no such heading",
		dir + "a.md: #comment: no such heading",
		dir + "a.md: ../../out.md: no such file",
		"a.go: " + dir + "gone.md: no such file",
		"a.lua: " + dir + "a.md#gone: no such heading",
		".ci/a.yml: " + dir + "gone.md: no such file",
	}, broken)
}

// brokenLinks returns the references in tree that don't resolve, and the number that it checked. It walks the tree
// instead of asking git, so that it also works in an exported copy.
func brokenLinks(t *testing.T, tree fs.FS) (broken []string, checked int) {
	t.Helper()
	anchorsOf := make(map[string][]string)
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", ".cache", "target"}, entry.Name()):
			return fs.SkipDir
		case entry.IsDir() || !slices.Contains([]string{".md", ".go", ".lua", ".yml", ".yaml"}, path.Ext(name)):
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		base, targets := ".", docsPaths(string(text))
		if path.Ext(name) == ".md" {
			base, targets = path.Dir(name), links(string(text))
		}
		for _, target := range targets {
			checked++
			if err := resolve(tree, anchorsOf, name, base, target); err != nil {
				broken = append(broken, fmt.Sprintf("%s: %s: %v", name, target, err))
			}
		}
		return nil
	})
	require.NoError(t, err)
	return broken, checked
}

// docsPaths returns the paths of pages that a source file names.
func docsPaths(text string) (paths []string) {
	for line := range strings.Lines(text) {
		if strings.Contains(line, "docs/") { // the expression is slow with the race detector
			paths = append(paths, docsPath.FindAllString(line, -1)...)
		}
	}
	return paths
}

// links returns the targets of the links in a Markdown page.
func links(page string) (targets []string) {
	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(page, ""), "")
	for _, match := range link.FindAllStringSubmatch(prose, -1) {
		targets = append(targets, match[1])
	}
	return targets
}

// resolve checks a target that the file from names, relative to the directory base. It accepts every absolute URL.
// anchorsOf caches the anchors of pages.
func resolve(tree fs.FS, anchorsOf map[string][]string, from, base, target string) error {
	u, err := url.Parse(target)
	if err != nil || u.IsAbs() {
		return err
	}
	name := from
	if u.Path != "" {
		name = path.Join(base, u.Path)
	}
	if _, err := fs.Stat(tree, name); err != nil {
		return errors.New("no such file")
	}
	if u.Fragment == "" {
		return nil
	}
	if anchorsOf[name] == nil {
		page, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		anchorsOf[name] = anchors(string(page))
	}
	if !slices.Contains(anchorsOf[name], u.Fragment) {
		return errors.New("no such heading")
	}
	return nil
}

// anchors returns the anchors that GitHub gives the headings of a Markdown page.
func anchors(page string) (all []string) {
	seen := map[string]int{}
	for _, match := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		title := strings.ToLower(linkText.ReplaceAllString(match[1], "$1"))
		anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(title, ""), " ", "-")
		if n := seen[anchor]; n > 0 {
			all = append(all, fmt.Sprint(anchor, "-", n))
		} else {
			all = append(all, anchor)
		}
		seen[anchor]++
	}
	return all
}
