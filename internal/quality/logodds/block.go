package logodds

// A Block holds the predictions for consecutive scored rows of a stream.
type Block struct {
	Predictions Histogram `json:"predictions,omitzero"`
	// First and Last are the earliest and the latest event time of the rows, in Unix milliseconds. Both are 0 if the rows have none.
	First int64 `json:"first,omitempty"`
	Last  int64 `json:"last,omitempty"`
	// Stride is the number of rows of the stream that each row represents. It is set when the block is read, and is not stored.
	Stride float64 `json:"-"`
}

// Clone returns a copy that later changes of b do not affect. The copy of nil is nil.
func (b *Block) Clone() *Block {
	if b == nil {
		return nil
	}
	own := *b
	own.Predictions = b.Predictions.Clone()
	return &own
}

// Cover extends the block's span to an event time. It ignores the time 0.
func (b *Block) Cover(time int64) {
	switch {
	case time == 0:
	case b.First == 0:
		b.First, b.Last = time, time
	default:
		b.First, b.Last = min(b.First, time), max(b.Last, time)
	}
}

// Join returns one block with the rows of all blocks, each row weighted by its block's stride.
func Join(blocks ...Block) Block {
	all := Block{Stride: 1}
	for _, b := range blocks {
		all.Predictions.Merge(&b.Predictions, b.Stride)
		all.Cover(b.First)
		all.Cover(b.Last)
	}
	return all
}
