package main

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"text/template"
	"time"

	"github.com/redis/go-redis/v9"
)

// page is what every template reads.
type page struct {
	Server  string
	Control control
}

func render(text string, data any) ([]byte, error) {
	t, err := template.New("page").Funcs(template.FuncMap{"number": number}).Parse(text)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = t.Execute(&b, data)
	return b.Bytes(), err
}

// Stamp describes where and when the figures were measured, and with which code.
func (p page) Stamp() string {
	return fmt.Sprintf("Measured on %s at %s: %s, %d processors (%s), %s/%s, %s.", time.Now().UTC().Format(time.DateOnly), commit(),
		p.Server, runtime.NumCPU(), processorModel(), runtime.GOOS, runtime.GOARCH, runtime.Version())
}

// commit names the commit of the working tree, and says if its code has changed since.
func commit() string {
	hash, err := exec.Command("git", "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return "an unknown commit"
	}
	changes, err := exec.Command("git", "status", "--porcelain", "--", ":/*.go", ":/*.lua").Output()
	if err != nil || len(changes) > 0 {
		return fmt.Sprintf("commit %s with changes", bytes.TrimSpace(hash))
	}
	return fmt.Sprintf("commit %s", bytes.TrimSpace(hash))
}

// processorModel returns the name that Linux reports for the processor.
func processorModel() string {
	info, err := os.ReadFile("/proc/cpuinfo")
	match := regexp.MustCompile(`model name\s*: (.+)`).FindSubmatch(info)
	if err != nil || match == nil {
		return "unknown model"
	}
	return string(match[1])
}

// Version returns the version of a module linked into this program.
func (p page) Version(module string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == module {
				return m.Version
			}
		}
	}
	return "of an unknown version"
}

func serverVersion(ctx context.Context, addr string) (string, error) {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	info, err := rdb.InfoMap(ctx, "server").Result()
	if v := info["Server"]["valkey_version"]; v != "" {
		return "Valkey " + v, err
	}
	return "Redis " + info["Server"]["redis_version"], err
}

// number formats f with three significant digits and thousands separators.
func number(f float64) string {
	if f == 0 {
		return "0"
	}
	unit := math.Pow(10, 2-math.Floor(math.Log10(f)))
	f = math.Round(f*unit) / unit
	s := strconv.FormatFloat(f, 'f', -1, 64)
	for i := len(s) - 3; f >= 1000 && i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
