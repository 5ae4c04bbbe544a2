package server

import (
	"maps"
	"slices"
	"time"

	"github.com/alicebob/miniredis/v2"
)

// image is the value of a key at one moment. At most one of its values is set; none if the key didn't exist.
type image struct {
	key     string
	expires time.Time // zero: never

	text   []string // one element
	list   []string
	fields map[string]string
	scores map[string]float64
}

func imageOf(db *miniredis.RedisDB, key string) image {
	im := image{key: key}
	if ttl := db.TTL(key); ttl > 0 {
		im.expires = time.Now().Add(ttl)
	}
	switch db.Type(key) {
	case "string":
		im.text = []string{must(db.Get(key))}
	case "list":
		im.list = slices.Clone(must(db.List(key)))
	case "zset":
		im.scores = maps.Clone(must(db.SortedSet(key)))
	case "hash":
		im.fields = make(map[string]string)
		for _, field := range must(db.HKeys(key)) {
			im.fields[field] = db.HGet(key, field)
		}
	}
	return im
}

// must is for calls on a key whose type is known, which can't fail.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (im image) equal(other image) bool {
	return im.expires.Equal(other.expires) && slices.Equal(im.text, other.text) && slices.Equal(im.list, other.list) &&
		maps.Equal(im.fields, other.fields) && maps.Equal(im.scores, other.scores)
}

// restore gives the key its value again, unless that has expired since.
func (im image) restore(db *miniredis.RedisDB) {
	db.Del(im.key)
	if !im.expires.IsZero() && time.Until(im.expires) <= 0 {
		return
	}
	if im.text != nil {
		must(0, db.Set(im.key, im.text[0]))
	}
	if im.list != nil {
		must(db.Push(im.key, im.list...))
	}
	for field, value := range im.fields {
		db.HSet(im.key, field, value)
	}
	for member, score := range im.scores {
		must(db.ZAdd(im.key, score, member))
	}
	if !im.expires.IsZero() {
		db.SetTTL(im.key, time.Until(im.expires))
	}
}
