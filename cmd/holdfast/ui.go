package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast/holdfastui"
)

type uiCmd struct {
	Listen string `default:"127.0.0.1:7379" placeholder:"HOST:PORT" help:"Address to listen on. Port 0 picks a free one. Default: ${default}."`
}

// Help returns the text that kong prints below the summary.
func (uiCmd) Help() string {
	return `Serves a page with deadlocks, stuck names, what most calls wait for, a live table of names and a page for each, until Ctrl-C. It changes nothing in Redis. Pass --prefix if the service uses WithPrefix.

The page has no login. By default only this machine can reach it. To share it, mount holdfastui.Handler behind your own login.

Exit codes: 0 after Ctrl-C; 64 for a usage error, or if the address can't be used; 69 if Redis did not reply at the start; 77 if ` + deniedHelp + `; 128+n after another signal n.

Example:

  holdfast ui --prefix app:`
}

// nodeError is the failure of some nodes of a cluster, while the others may work.
type nodeError interface {
	error
	Nodes() []string
}

// Run implements the command.
func (c *uiCmd) Run(p *program) error {
	err := p.withClient(func(s *session) error {
		_, err := s.client.Waits(s.ctx)
		if failure, isOfNodes := errors.AsType[nodeError](err); isOfNodes {
			p.warnf("the cluster node %s is unavailable, so the page shows no waits", escape(strings.Join(failure.Nodes(), " and ")))
		} else if err != nil {
			return err
		}
		listener, err := net.Listen("tcp", c.Listen)
		if err != nil {
			return usage("--listen %s: %v; pass a free HOST:PORT", escape(c.Listen), err)
		}
		page := holdfastui.Handler(s.client)
		if listener.Addr().(*net.TCPAddr).IP.IsLoopback() {
			page = onlyLocalNames(page)
		} else {
			p.warnf("anybody who can reach %s can read the names of all locks", listener.Addr())
		}
		p.suggestPrefix(s)
		fmt.Fprintf(p.stdout, "http://%s/\n", listener.Addr())
		server := &http.Server{Handler: page, ReadHeaderTimeout: 10 * time.Second}
		defer context.AfterFunc(s.ctx, func() { _ = server.Close() })() // Serve reports the outcome
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	return endedByCtrlC(err)
}

// endedByCtrlC returns nil if err is SIGINT, which is the normal end of a command that runs until Ctrl-C.
func endedByCtrlC(err error) error {
	if sig, ok := errors.AsType[interrupted](err); ok && sig.Signal == syscall.SIGINT {
		return nil
	}
	return err
}

// onlyLocalNames refuses a request for any other host than this machine. A web site could otherwise read the page by
// resolving its own name to 127.0.0.1.
func onlyLocalNames(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil { // there is no port
			host = strings.Trim(r.Host, "[]")
		}
		if ip, _ := netip.ParseAddr(host); !ip.IsLoopback() && host != "localhost" {
			http.Error(w, "open this page as localhost or 127.0.0.1", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
