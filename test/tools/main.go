// Command tools generates files of the documentation, and prints them:
//
//	tools llms        llms.txt; make generate PART=llms runs it
//	tools recording   the README's animation, from the demo's output on stdin; make generate PART=demo runs it
//
// Its tests also check the links of the documentation, and the doc comments as users see them.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

func main() {
	text, err := generate(strings.Join(os.Args[1:], " "))
	if err == nil {
		_, err = os.Stdout.WriteString(text)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "tools:", err)
		os.Exit(1)
	}
}

func generate(what string) (string, error) {
	switch what {
	case "llms":
		return llmsText(".")
	case "recording":
		return recording(os.Stdin)
	}
	return "", errors.New("name what to generate: llms or recording")
}
