package main

import (
	"net/http"
	"strings"
)

// Format 7 adds the marker of a request that has left no response.
func init() { states["marker"] = state{writeMarker, readMarker} }

func writeMarker(n string) { post(n, "amount=5", func(http.ResponseWriter, *http.Request) {}) }

func readMarker(n string) {
	w := post(n, "amount=5", http.NotFound)
	equal("status", w.Code, http.StatusInternalServerError)
	equal("the outcome is unknown", strings.Contains(w.Body.String(), "is unknown"), true)
	equal("status for another body", post(n, "amount=900", http.NotFound).Code, http.StatusUnprocessableEntity)
}
