package main

import "strings"

// environ is an environment in the format of os.Environ.
type environ []string

func (e environ) get(name string) string {
	for _, pair := range e {
		if k, v, _ := strings.Cut(pair, "="); k == name {
			return v
		}
	}
	return ""
}

// with returns a copy of e with the given variables set. An empty value removes the variable.
func (e environ) with(values map[string]string) environ {
	var out environ
	for _, pair := range e {
		k, _, _ := strings.Cut(pair, "=")
		if _, set := values[k]; !set {
			out = append(out, pair)
		}
	}
	for k, v := range values {
		if v != "" {
			out = append(out, k+"="+v)
		}
	}
	return out
}
