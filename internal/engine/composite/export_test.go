package composite

const MaxIndexedDepth = maxIndexedDepth

// IndexEntries returns how many entries the lock keeps for its holds.
func (l *Lock) IndexEntries() int {
	s := &l.holds
	return s.all.Len() + len(s.nested) + len(s.inner) + len(s.due)
}
