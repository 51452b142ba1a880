package decide

// These tests run the whole loop in a world. n1 is the node that is lost.

const (
	n1 = iota
	n2
	n3
)
