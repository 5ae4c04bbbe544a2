package main

import (
	"errors"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
)

// profilePath returns the file in folder for the CPU profile of a row. It is empty if folder is.
func profilePath(folder, row string) string {
	if folder == "" {
		return ""
	}
	return filepath.Join(folder, strings.NewReplacer("/", "-", " ", "-", ",", "").Replace(row)+".pprof")
}

// profiled calls work, and writes its CPU profile to path unless that is empty.
func profiled[R any](path string, work func() (R, error)) (result R, err error) {
	if path == "" {
		return work()
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return result, err
	}
	file, err := os.Create(path)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := pprof.StartCPUProfile(file); err != nil {
		return result, err
	}
	defer pprof.StopCPUProfile()
	return work()
}
