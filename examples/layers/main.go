// Layers is a wallet service that locks in every layer. A transfer takes a permit, a read lock and a multi lock of two
// fenced accounts, and the repository locks each account again. Each layer returns the error of its Do, and the handler
// turns that into a status. The layers are in wallet.go.
//
//	go run ./examples/layers
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/examples/internal/stage"
)

func main() { stage.Main(run) }

func run(ctx context.Context, s *stage.Stage) (err error) {
	pods, stop, err := s.Pods(2)
	if err != nil {
		return err
	}
	defer stop()
	dir, err := os.MkdirTemp("", "layers")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	books, err := openLedger(filepath.Join(dir, "ledger.db"), 100, "ann", "bob", "cid")
	if err != nil {
		return err
	}
	defer books.db.Close()

	transfers := []transfer{{1, "ann", "bob", 30}, {2, "bob", "ann", 10}, {3, "bob", "cid", 50}, {4, "cid", "ann", 500}}
	var requests errgroup.Group
	for i, t := range transfers {
		requests.Go(func() error {
			pod := wallet{locks: pods[i%len(pods)], ledger: books}
			status := pod.handle(ctx, t)
			stage.Say(fmt.Sprint("pod ", i%len(pods)+1), "%d from %s to %s: %s", t.amount, t.from, t.to, http.StatusText(status))
			return books.check(ctx, t, status)
		})
	}
	if err := requests.Wait(); err != nil {
		return err
	}
	var booked, total int
	err = books.db.QueryRowContext(ctx, `SELECT (SELECT count(*) FROM transfers), sum(balance) FROM accounts`).Scan(&booked, &total)
	if err != nil {
		return err
	}
	stage.Say("", "%d transfers are booked, each answer matches the ledger, and the accounts still have %d", booked, total)
	return nil
}
