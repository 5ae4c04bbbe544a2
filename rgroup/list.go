package rgroup

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// The limits keep the scripts that copy a list or a plan to a few milliseconds.
const (
	maxShards    = 10_000
	maxListBytes = 1 << 20
)

// list is the shards that one member can run.
type list struct {
	shards []string // sorted, without duplicates
	text   []byte   // the same as JSON
	id     string   // the digest of text
}

// newList validates shards and returns them as a list. op names the call in errors.
func (g *Group) newList(op string, shards []string) (*list, error) {
	l := &list{shards: slices.Compact(slices.Sorted(slices.Values(shards)))}
	size := 0
	for i, shard := range l.shards {
		if shard == "" || !utf8.ValidString(shard) {
			return nil, g.obj.Invalid(op, "the name of shard %s must be UTF-8 and not empty", errs.Quote(shard))
		}
		if _, err := g.obj.Svc.Key(g.electionName(shard)); err != nil {
			return nil, err
		}
		g.obj.Svc.Notify.Setup.CheckName(shard, shard)
		l.shards[i] = strings.Clone(shard)
		size += len(shard)
	}
	if len(l.shards) > maxShards || size > maxListBytes {
		return nil, g.obj.Invalid(op, "%d shards with %d bytes of names exceed the limit of %d and %d; hash them into fewer shards",
			len(l.shards), size, maxShards, maxListBytes)
	}
	var err error
	l.text, err = json.Marshal(l.shards)
	if err != nil {
		return nil, fmt.Errorf("holdfast: %s %s: %w", op, errs.Quote(g.Name()), err)
	}
	l.id = digest(l.text)
	return l, nil
}

func (l *list) contains(shard string) bool {
	_, found := slices.BinarySearch(l.shards, shard)
	return found
}

// electionName returns the name of the election of a shard.
func (g *Group) electionName(shard string) string { return g.Name() + ":shard:" + shard }

func digest(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12])
}
