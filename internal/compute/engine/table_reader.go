package engine

import "iter"

// A TableReader reads the tables of a model that predicts.
type TableReader interface {
	// ReadRows writes the rows of ids in a table to dst [len(ids) × dim].
	ReadRows(table int, dst []float32, ids []uint64)
	// AllIDs yields the ids of a table's rows in parts. An id may occur twice, and its row may have been removed. It yields
	// nothing for a model that is being trained.
	AllIDs(table int) iter.Seq[[]uint64]
}

// A SearchStepper is a Stepper that searches the tables for rows that its inputs do not name, such as the rows of the best items.
type SearchStepper interface {
	// UseTables must be called before any other method of a Stepper that predicts. A Stepper that trains has no tables.
	UseTables(TableReader)
}
