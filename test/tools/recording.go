package main

import (
	"bufio"
	"errors"
	"fmt"
	"html"
	"io"
	"strings"
)

// demoParts are the sections of the demo that are shown: a job that runs once, and a leader that is
// killed.
var demoParts = []string{"1.", "4."}

const (
	seconds = 30 // length of one loop of the animation
	rest    = 5  // final pause, included in seconds
	height  = 22 // of a line, in pixels
	width   = 820
)

// readDemo returns the lines of the parts that are shown.
func readDemo(r io.Reader) (lines []string, err error) {
	shown := false
	s := bufio.NewScanner(r)
	for s.Scan() {
		line := strings.TrimRight(s.Text(), " ")
		if heading := line != "" && !strings.HasPrefix(line, " "); heading {
			shown = false
			for _, p := range demoParts {
				shown = shown || strings.HasPrefix(line, p)
			}
			line = strings.TrimSpace(strings.TrimPrefix(line, strings.SplitAfter(line, ".")[0]))
		}
		if shown {
			lines = append(lines, line)
		}
	}
	return lines, s.Err()
}

// draw makes the lines appear one by one and stay until the end. With reduced motion, all are visible at once.
func drawDemo(lines []string) string {
	var styles, texts strings.Builder
	for i, line := range lines {
		at := 100 * float64(i) / float64(len(lines)) * (seconds - rest) / seconds
		fmt.Fprintf(&styles, "@keyframes l%d{0%%,%.1f%%{opacity:0}%.1f%%,99%%{opacity:1}100%%{opacity:0}}", i, at, at+0.8)
		color := "#d0d7de"
		switch {
		case strings.Contains(line, "SIGKILL") || strings.Contains(line, "killed"):
			color = "#ff7b72"
		case strings.Contains(line, "leads") || strings.Contains(line, "has the lock") || strings.Contains(line, "took over"):
			color = "#7ee787"
		case !strings.HasPrefix(line, " "):
			color = "#ffffff"
		}
		fmt.Fprintf(&texts, `<text x="20" y="%d" fill="%s" style="animation:l%d %ds infinite" xml:space="preserve">%s</text>`+"\n",
			(i+2)*height, color, i, seconds, html.EscapeString(line))
	}
	h := (len(lines) + 2) * height
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" height="%[2]d" role="img" aria-label="Three processes want one job: one runs it. The leader is killed: another one leads.">
<style>text{font:14px ui-monospace,Menlo,Consolas,monospace}%[3]s@media(prefers-reduced-motion:reduce){text{animation:none!important}}</style>
<rect width="%[1]d" height="%[2]d" rx="8" fill="#0d1117"/>
%[4]s</svg>
`, width, h, styles.String(), texts.String())
}

// recording returns an animated SVG of the output of `holdfast demo`. It needs no scripts or embedded fonts.
func recording(demo io.Reader) (string, error) {
	lines, err := readDemo(demo)
	if err != nil {
		return "", err
	}
	if len(lines) == 0 {
		return "", errors.New("nothing of the demo came on stdin: run `holdfast demo | tools recording`")
	}
	return drawDemo(lines), nil
}
