package owner

import (
	"hash/maphash"
	"slices"
)

// trie is an immutable hash trie of index entries. A nil trie is empty. A node is a leaf if it has entries.
type trie struct {
	children [1 << trieBits]*trie
	hash     uint64       // of a leaf
	entries  []indexEntry // more than one only if hashes collide
}

// trieBits is how many bits of the hash each level uses.
const trieBits = 2

var trieSeed = maphash.MakeSeed()

// branch returns the child that a hash belongs to at a level.
func branch(hash uint64, level int) uint64 { return (hash >> (level * trieBits)) % (1 << trieBits) }

func (t *trie) isLeaf() bool { return len(t.entries) > 0 }

// get returns the entry for key, or nil.
func (t *trie) get(key indexKey) *indexEntry {
	if t == nil {
		return nil
	}
	hash := maphash.Comparable(trieSeed, key)
	for level := 0; t != nil; level++ {
		for i := range t.entries {
			if t.entries[i].key == key {
				return &t.entries[i]
			}
		}
		t = t.children[branch(hash, level)]
	}
	return nil
}

// with returns the union of t and one entry.
func (t *trie) with(e indexEntry) *trie {
	return t.union(&trie{hash: maphash.Comparable(trieSeed, e.key), entries: []indexEntry{e}}, 0)
}

// union merges two nodes of the same level. For a key in both it keeps the deeper entry, or else that of t. It
// skips shared nodes, so its cost depends only on the difference between the two.
func (t *trie) union(other *trie, level int) *trie {
	switch {
	case t == nil:
		return other
	case other == nil || other == t:
		return t
	case t.isLeaf() && other.isLeaf() && t.hash == other.hash:
		return t.unionOfLeaves(other)
	}
	children := t.split(level)
	for i, child := range other.split(level) {
		children[i] = children[i].union(child, level+1)
	}
	switch children {
	case t.children:
		return t
	case other.children:
		return other
	}
	return &trie{children: children}
}

// split returns the children of t. A leaf counts as its own only child.
func (t *trie) split(level int) [1 << trieBits]*trie {
	children := t.children
	if t.isLeaf() {
		children[branch(t.hash, level)] = t
	}
	return children
}

func (t *trie) unionOfLeaves(other *trie) *trie {
	for _, e := range other.entries {
		i := slices.IndexFunc(t.entries, func(o indexEntry) bool { return o.key == e.key })
		switch {
		case i < 0:
			t = &trie{hash: t.hash, entries: append(slices.Clip(t.entries), e)}
		case e.depth > t.entries[i].depth:
			t = &trie{hash: t.hash, entries: slices.Clone(t.entries)}
			t.entries[i] = e
		}
	}
	return t
}

// each calls f for every entry, in no particular order.
func (t *trie) each(f func(*indexEntry)) {
	if t == nil {
		return
	}
	for i := range t.entries {
		f(&t.entries[i])
	}
	for _, child := range t.children {
		child.each(f)
	}
}
