package script

import (
	"encoding/binary"
	"iter"
	"strconv"
)

// Args are the arguments of a script as the texts that Redis gets, each after its length. A list of values would need an
// allocation for each of them.
type Args []byte

const (
	lengthSize = 4
	// maxNumberSize is the length of the longest 64-bit integer.
	maxNumberSize = 20
)

// ArgsOf returns copies of values, as With takes them.
func ArgsOf(values ...any) Args { return make(Args, 0, maxSize(values)).With(values...) }

// With appends copies of values, which must be strings, byte slices, booleans, integers of type int, int64 or uint64, or Args.
func (a Args) With(values ...any) Args {
	for _, value := range values {
		if several, ok := value.(Args); ok {
			a = append(a, several...)
			continue
		}
		start := len(a)
		a = append(a, make([]byte, lengthSize)...)
		switch v := value.(type) {
		case string:
			a = append(a, v...)
		case []byte:
			a = append(a, v...)
		case int:
			a = strconv.AppendInt(a, int64(v), 10)
		case int64:
			a = strconv.AppendInt(a, v, 10)
		case uint64:
			a = strconv.AppendUint(a, v, 10)
		case bool:
			a = append(a, '0')
			if v {
				a[len(a)-1] = '1'
			}
		default:
			panic("script: an argument has an unsupported type") // printing it would move all values to the heap
		}
		binary.BigEndian.PutUint32(a[start:], uint32(len(a)-start-lengthSize))
	}
	return a
}

// maxSize returns how many bytes With appends for values, at most.
func maxSize(values []any) (size int) {
	for _, value := range values {
		switch v := value.(type) {
		case string:
			size += lengthSize + len(v)
		case []byte:
			size += lengthSize + len(v)
		case Args:
			size += len(v)
		default:
			size += lengthSize + maxNumberSize
		}
	}
	return size
}

// All yields the text of each argument. The caller must not modify it.
func (a Args) All() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := a; len(rest) > 0; {
			end := lengthSize + binary.BigEndian.Uint32(rest)
			if !yield(rest[lengthSize:end:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

// Len returns the number of arguments.
func (a Args) Len() (n int) {
	for range a.All() {
		n++
	}
	return n
}
