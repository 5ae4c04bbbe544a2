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
	// lengthSize is the size of any length that Redis accepts.
	lengthSize = binary.MaxVarintLen32
	// maxNumberSize is the length of the longest 64-bit integer.
	maxNumberSize = 20
)

// ArgsOf returns copies of values, as With takes them.
func ArgsOf(values ...any) Args { return make(Args, 0, maxSize(values)).With(values...) }

// With appends copies of values, which must be strings, byte slices, booleans, integers of type int, int64 or uint64, or Args.
func (a Args) With(values ...any) Args {
	for _, value := range values {
		var digits [maxNumberSize]byte
		switch v := value.(type) {
		case Args:
			a = append(a, v...)
		case string:
			a = appendText(a, v)
		case []byte:
			a = appendText(a, v)
		case int:
			a = appendText(a, strconv.AppendInt(digits[:0], int64(v), 10))
		case int64:
			a = appendText(a, strconv.AppendInt(digits[:0], v, 10))
		case uint64:
			a = appendText(a, strconv.AppendUint(digits[:0], v, 10))
		case bool:
			text := "0"
			if v {
				text = "1"
			}
			a = appendText(a, text)
		default:
			panic("script: an argument has an unsupported type") // printing it would move all values to the heap
		}
	}
	return a
}

func appendText[T string | []byte](a Args, text T) Args {
	return append(binary.AppendUvarint(a, uint64(len(text))), text...)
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
			size += 1 + maxNumberSize
		}
	}
	return size
}

// All yields the text of each argument. The caller must not modify it.
func (a Args) All() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := a; len(rest) > 0; {
			length, start := binary.Uvarint(rest)
			end := start + int(length)
			if !yield(rest[start:end:end]) {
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
