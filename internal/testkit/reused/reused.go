// Package reused makes strings whose bytes change later, like those that fasthttp and fiber give to a handler.
// Only tests import it.
package reused

import "unsafe"

// Pass calls f with a string that equals text, overwrites that string's bytes, and returns the result of f.
func Pass[T any](text string, f func(string) T) T {
	buffer := []byte(text)
	defer func() {
		for i := range buffer {
			buffer[i] = 'X'
		}
	}()
	return f(unsafe.String(unsafe.SliceData(buffer), len(buffer)))
}
