package owner

import "strings"

// labelMark starts the label in an owner ID.
const labelMark = "+"

// NewLabeled is like NewInternal, and adds a label to the ID unless it is empty. Whoever sees a holder ID of that owner
// can read the label. It must not contain ':' or '+'.
func NewLabeled(label string) *Owner {
	o := NewInternal()
	if label != "" {
		o.id += labelMark + label
	}
	return o
}

// LabelIn returns the label in a holder ID of the form <client>:<owner>:<number>, or "" if it has none.
func LabelIn(holderID string) string {
	parts := strings.Split(holderID, ":")
	if len(parts) != 3 {
		return ""
	}
	_, label, _ := strings.Cut(parts[1], labelMark)
	return label
}
