package fence

import (
	"context"
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// A column that is too small defeats the fence in silence: MySQL without strict mode clamps or cuts a token, and any database rounds
// it to a 32-bit float. So a Table reads the column's type before its first write. That may be the first statement of the caller's
// transaction, so it must neither open the snapshot of MySQL nor abort a transaction of Postgres.

// unreadableInterval is how often a type that couldn't be read is tried again. That may have been an outage, or a missing migration.
const unreadableInterval = time.Minute

// column is what is known about the fence column. The copies of a Table share it.
type column struct {
	name    string       // unquoted
	largest atomic.Int64 // token that it holds exactly; 0 while that is unknown
	readAt  atomic.Int64 // while it is unknown: the Unix time in ns before which it isn't read again
}

// checkColumn returns ErrInvalid if the fence column can't hold token exactly. It reads the type again before it refuses, so a
// corrected column needs no restart.
func (t *Table) checkColumn(ctx context.Context, db DB, token int64) error {
	c := t.column
	if t.dialect == SQLite || token <= c.largest.Load() || time.Now().UnixNano() < c.readAt.Load() { // each type of SQLite is wide enough
		return nil
	}
	largest, err := t.readLargestToken(ctx, db)
	if mayBeDeadlock(err) { // a deadlock rolls the transaction back, so the write would commit by itself
		return t.wrapError(ctx, "look up the fence column of", err)
	}
	if err != nil { // it is trusted; the write reports what is wrong with the database or the names
		if ctx.Err() == nil && c.largest.Load() == 0 {
			c.readAt.Store(time.Now().Add(unreadableInterval).UnixNano())
		}
		return t.checkKnownColumn(ctx, token, err)
	}
	c.largest.Store(largest)
	if token > largest {
		return invalid("the fence column %s of %s holds tokens exactly only up to %d, and the token is %d; nothing was written: change its type to BIGINT",
			t.fence, t.table, largest, token)
	}
	return nil
}

// checkKnownColumn returns the error of reading the type, if an earlier reading has shown that the column is too small for token.
func (t *Table) checkKnownColumn(ctx context.Context, token int64, err error) error {
	if largest := t.column.largest.Load(); largest > 0 && token > largest {
		return t.wrapError(ctx, "look up the fence column of", err)
	}
	return nil
}

// errUnknownType means that the database doesn't reveal the type of the fence column.
var errUnknownType = errors.New("its type can't be read")

// readLargestToken returns up to which token the fence column holds every token exactly.
func (t *Table) readLargestToken(ctx context.Context, db DB) (int64, error) {
	if t.dialect == MySQL {
		return t.readLargestTokenOfMySQL(ctx, db)
	}
	mayRead, err := t.mayReadCatalog(ctx, db, []string{"pg_attribute", "pg_type"}, []string{"format_type(oid, integer)", "to_regclass(text)"})
	if err != nil {
		return 0, err
	}
	if !mayRead {
		return 0, errUnknownType
	}
	s := &statement{dialect: t.dialect} // unlike a cast, to_regclass doesn't fail for a missing table
	s.text("SELECT CASE WHEN y.typtype = 'd' THEN pg_catalog.format_type(y.typbasetype, y.typtypmod) ELSE pg_catalog.format_type(a.atttypid, a.atttypmod) END")
	s.text(" FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type y ON y.oid = a.atttypid")
	s.text(" WHERE a.attrelid = pg_catalog.to_regclass(").param(t.table).text("::text) AND a.attname = ").param(t.column.name).text("::text")
	var columnType string
	if err := s.scan(ctx, db, &columnType); err != nil {
		return 0, err
	}
	return largestToken(columnType), nil
}

// typePattern splits a type such as "decimal(10,2) unsigned" or "character varying(10)".
var typePattern = regexp.MustCompile(`^(character varying|double precision|[a-z]+)(?:\((\d+)(?:,(-?\d+))?\))?`)

var integerBits = map[string]int{"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "integer": 32}

// largestToken returns up to which token a column of a type holds every token exactly. An unknown type is trusted.
func largestToken(columnType string) int64 {
	parts := typePattern.FindStringSubmatch(strings.ToLower(columnType))
	if parts == nil {
		return maxToken
	}
	size, _ := strconv.Atoi(parts[2])  // 0 if there is none
	scale, _ := strconv.Atoi(parts[3]) // likewise
	switch name := parts[1]; name {
	case "float", "real":
		return 1 << 24
	case "bit":
		return upTo(2, size)
	case "decimal", "numeric", "double", "char", "character", "varchar", "character varying", "binary", "varbinary":
		switch {
		case size == 0:
			return maxToken
		case scale < 0: // it rounds to tens or more
			return 1
		}
		return upTo(10, size-scale)
	default:
		bits, isSmall := integerBits[name]
		if !isSmall {
			return maxToken
		}
		if !strings.Contains(strings.ToLower(columnType), "unsigned") {
			bits--
		}
		return upTo(2, bits)
	}
}

// upTo returns the largest token with the given number of digits.
func upTo(base float64, digits int) int64 {
	return int64(min(math.Pow(base, float64(digits))-1, maxToken))
}
