package engine

// ClassAdder is a Learner that can continue from a model which differs only in lacking its last classes. was is the number of classes of
// that model.
type ClassAdder interface {
	Learner
	// Places returns, for each value in a row of that model's table, its position in a row of this one's.
	Places(table, was int) []int
	// AddClasses converts what that model's Learned wrote with AppendBinary and, unless recent is empty, with AppendRecent.
	AddClasses(state, recent []byte, was int) (RecentKeeper, error)
}
