package databases

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/fence"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// database is a program that scripts/programs.sh has fetched.
type database struct {
	name    string // of its folder
	dialect fence.Dialect
	// prepare creates the files in dir, and run starts the server on a socket there.
	prepare, run func(home, dir string) *exec.Cmd
	driver, dsn  string // %s: dir
}

var databases = []database{
	{
		name: "mysql-8.4", dialect: fence.MySQL, driver: "mysql", dsn: "root@unix(%s/socket)/",
		prepare: func(home, dir string) *exec.Cmd {
			return exec.Command(home+"/bin/mysqld", "--no-defaults", "--user="+user(), "--initialize-insecure", "--basedir="+home, "--datadir="+dir+"/data")
		},
		run: func(home, dir string) *exec.Cmd { return mysqld(home+"/bin/mysqld", home, dir, "--mysqlx=OFF") },
	},
	{
		name: "mariadb", dialect: fence.MySQL, driver: "mysql", dsn: "root@unix(%s/socket)/",
		prepare: func(home, dir string) *exec.Cmd {
			return exec.Command(home+"/bin/mariadb-install-db", "--no-defaults", "--user="+user(), "--basedir="+home,
				"--datadir="+dir+"/data", "--auth-root-authentication-method=normal", "--skip-test-db")
		},
		run: func(home, dir string) *exec.Cmd { return mysqld(home+"/sbin/mariadbd", home, dir) },
	},
	{
		name: "postgres-18.6", dialect: fence.Postgres, driver: "pgx", dsn: "host=%s user=postgres database=postgres",
		prepare: func(home, dir string) *exec.Cmd {
			return exec.Command(home+"/bin/initdb", "--auth=trust", "--username=postgres", "--pgdata="+dir+"/data")
		},
		run: func(home, dir string) *exec.Cmd {
			return exec.Command(home+"/bin/postgres", "-D", dir+"/data", "-k", dir, "-c", "listen_addresses=", "-c", "fsync=off")
		},
	},
}

func mysqld(program, home, dir string, more ...string) *exec.Cmd {
	return exec.Command(program, append([]string{
		"--no-defaults", "--user=" + user(), "--basedir=" + home, "--datadir=" + dir + "/data",
		"--socket=" + dir + "/socket", "--skip-networking", "--innodb-flush-log-at-trx-commit=0",
	}, more...)...)
}

// nobody is the user that runs a server when the tests run as root, which Postgres rejects.
const nobody = 65534

// user is the flag that MySQL requires, even for the user that already runs it.
func user() string {
	if os.Getuid() == 0 {
		return "nobody"
	}
	return os.Getenv("USER")
}

// home returns the directory of its files. It fails the test if the database is missing.
func (d database) home(t *testing.T) string {
	t.Helper()
	home, err := filepath.Abs("../../.cache/databases/" + d.name)
	require.NoError(t, err)
	_, err = os.Stat(home) // it may be a link
	require.NoError(t, err, "%s is missing: run scripts/programs.sh databases", d.name)
	return home
}

// server is a running database.
type server struct {
	database
	db      *sql.DB // of the administrator
	dir     string
	library library // through which the tests call package fence
}

// connectAs returns a pool of connections of a user who has no password.
func (s server) connectAs(t *testing.T, user string) *sql.DB {
	t.Helper()
	dsn := strings.NewReplacer("root@", user+"@", "user=postgres", "user="+user).Replace(s.dsn)
	db, err := sql.Open(s.driver, fmt.Sprintf(dsn, s.dir))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// start starts a database for the duration of a test.
func (d database) start(t *testing.T, home string) server {
	t.Helper()
	dir, err := os.MkdirTemp("", "db") // a socket's path must be short
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Getuid() == 0 {
		require.NoError(t, os.Chown(dir, nobody, nobody))
		attr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}

	env := append(os.Environ(), "TMPDIR="+dir) // at startup MySQL deletes another instance's files there
	prepare := d.prepare(home, dir)
	prepare.SysProcAttr, prepare.Dir, prepare.Env = attr, dir, env
	out, err := prepare.CombinedOutput()
	require.NoError(t, err, "%s", out)

	run, log := d.run(home, dir), &bytes.Buffer{}
	run.SysProcAttr, run.Dir, run.Env, run.Stdout, run.Stderr = attr, dir, env, log, log
	require.NoError(t, run.Start())
	t.Cleanup(func() {
		require.NoError(t, run.Process.Kill())
		_ = run.Wait() // reports the kill
		if t.Failed() {
			t.Logf("%s", log)
		}
	})

	db, err := sql.Open(d.driver, fmt.Sprintf(d.dsn, dir))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	redistest.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return db.PingContext(ctx) == nil
	}, "%s doesn't reply", d.name)
	return server{d, db, dir, libraries["sql"]}
}
