package redistest

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9"
)

// StartProgram starts a program that speaks the Redis protocol but doesn't take Redis' arguments, such as a proxy.
// It returns the program's address once a PING there gets a reply. The program is killed when the test ends.
//
// args returns the arguments that make it listen on 127.0.0.1:port and keep its files in dir. It is called again
// if another process takes the port first.
func StartProgram(tb testing.TB, bin string, args func(dir string, port int) []string) (addr string) {
	tb.Helper()
	dir := tempDir(tb)
	for range portAttempts {
		port := ReservePort(tb)
		p, err := startProcess(bin, args(dir, port), filepath.Join(dir, "program.log"))
		if err != nil {
			tb.Fatal("redistest: ", err)
		}
		addr = loopback(port)
		if err := awaitReply(p, addr); err != nil {
			p.kill()
			if p.portTaken() {
				continue
			}
			tb.Fatalf("redistest: start %s: %v\n%s", bin, err, p.output())
		}
		tb.Cleanup(func() {
			if died := p.kill(); died || tb.Failed() {
				tb.Logf("redistest: output of %s (died: %v):\n%s", bin, died, p.output())
			}
		})
		return addr
	}
	tb.Fatalf("redistest: start %s: %v", bin, errPortTaken)
	return ""
}

// awaitReply blocks until something responds at addr, p exits, or the start times out. Unlike awaitReady, it
// ignores the process ID, because a proxy passes on that of its server, or omits it.
func awaitReply(p *process, addr string) error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	return Retry(ctx, func() error {
		_, err := readInfo(&redis.Options{Addr: addr}, "redis_version")
		if !p.running() {
			cancel()
			return errors.Join(errExited, err)
		}
		return err
	})
}
