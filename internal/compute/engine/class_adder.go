package engine

// ClassAdder is a StatefulModel that can warm-start from an older model that differs only by lacking the last classes. In
// both methods, the argument named "was" is the older model's number of classes.
type ClassAdder interface {
	StatefulModel
	// Places maps each position in a table row of the older model to its position in a row of this model.
	Places(table, was int) []int
	// AddClasses converts the older model's learned state. state is the output of AppendBinary; recent is the output of
	// AppendRecent, or empty.
	AddClasses(state, recent []byte, was int) (StateWithTrainingData, error)
}
