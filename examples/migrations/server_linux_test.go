package migrations

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
)

// nobody is the user that runs the server when the tests run as root, which Postgres rejects.
const nobody = 65534

// startPostgres starts a server on a Unix socket for the duration of a test.
func startPostgres(t *testing.T) *pgx.ConnConfig {
	t.Helper()
	homes, err := filepath.Glob("../../.cache/databases/postgres-*")
	require.NoError(t, err)
	require.NotEmpty(t, homes, "this test needs Postgres: run scripts/programs.sh databases")
	home, err := filepath.Abs(homes[len(homes)-1])
	require.NoError(t, err)

	dir, err := os.MkdirTemp("", "db") // a socket's path must be short
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Getuid() == 0 {
		require.NoError(t, os.Chown(dir, nobody, nobody))
		attr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}

	prepare := exec.Command(home+"/bin/initdb", "--auth=trust", "--username=postgres", "--no-sync", "--pgdata="+dir+"/data")
	prepare.SysProcAttr, prepare.Dir = attr, dir
	out, err := prepare.CombinedOutput()
	require.NoError(t, err, "%s", out)

	run, log := exec.Command(home+"/bin/postgres", "-D", dir+"/data", "-k", dir, "-c", "listen_addresses=", "-c", "fsync=off"), &bytes.Buffer{}
	run.SysProcAttr, run.Dir, run.Stdout, run.Stderr = attr, dir, log, log
	require.NoError(t, run.Start())
	t.Cleanup(func() {
		require.NoError(t, run.Process.Signal(syscall.SIGINT)) // a fast shutdown, which also ends its sessions
		require.NoError(t, run.Wait())
		if t.Failed() {
			t.Logf("%s", log)
		}
	})

	config, err := pgx.ParseConfig(fmt.Sprintf("host=%s user=postgres database=postgres", dir))
	require.NoError(t, err)
	db := stdlib.OpenDB(*config)
	defer db.Close()
	require.Eventually(t, func() bool { return db.PingContext(t.Context()) == nil }, time.Minute, 50*time.Millisecond, "Postgres doesn't reply") // real time: only ends a hang
	return config
}
