package task

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// This file has the columns of a job with a Catalogue.

// The windowed aggregates. The first is in the job's Columns, and the second follows from it.
const (
	HistoryColumn      = "history"       // the user's earlier items, newest first
	HistoryTimesColumn = "history_times" // their times, in Unix milliseconds
)

// The optional inputs of a request, besides the item.
const (
	TopInput     = "(top)"     // the number of items to return
	ExcludeInput = "(exclude)" // items to leave out
	AmongInput   = "(among)"   // the only items allowed
	RepeatsInput = "(repeats)" // false leaves out the items of the history
)

// The outputs, besides WhyOutput.
const (
	ItemsOutput         = "items"          // the most probable items, in descending order
	ProbabilitiesOutput = "probabilities"  // the probability of each
	BaselineItemsOutput = "baseline_items" // the items that the baseline would return
	CatalogueOutput     = "catalogue_size" // the number of items that the model knows
)

// Limits of TopInput.
const (
	DefaultTop = 10
	MaxTop     = 1000
)

// DefaultItemBytes is the length of the longest item if the history has no max_bytes.
const DefaultItemBytes = 64

// History returns the job's HistoryColumn, or nil if it has none.
func History(s *tidemill.Spec) *tidemill.MemorySpec {
	at := slices.IndexFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == HistoryColumn && m.Recent != "" })
	if at < 0 || !Catalogue.In(s) {
		return nil
	}
	return &s.Columns[at]
}

// MaxItemBytes returns the length of the longest item that a job keeps. An integer counts with its decimal digits.
func MaxItemBytes(s *tidemill.Spec) int {
	const longestInteger = 20
	if s.Recommend.Type != tidemill.ItemsText {
		return longestInteger
	}
	if h := History(s); h != nil && h.MaxBytes > 0 {
		return h.MaxBytes
	}
	return DefaultItemBytes
}

// ItemType returns the type of a job's items in requests and answers.
func ItemType(s *tidemill.Spec) arrow.DataType {
	switch s.Recommend.Type {
	case tidemill.ItemsInt64:
		return arrow.PrimitiveTypes.Int64
	case tidemill.ItemsUint64:
		return arrow.PrimitiveTypes.Uint64
	}
	return arrow.BinaryTypes.String
}

// listOfItems stands in the table for a list of a job's ItemType.
var listOfItems = arrow.ListOf(arrow.Null)

// withItemType returns f as it is in a job.
func withItemType(s *tidemill.Spec, f arrow.Field) arrow.Field {
	if f.Type == listOfItems {
		f.Type = arrow.ListOf(ItemType(s))
	}
	return f
}

func catalogueInputs(s *tidemill.Spec) []arrow.Field {
	return []arrow.Field{
		{Name: s.Recommend.Column, Type: ItemType(s)},
		{Name: HistoryTimesColumn, Type: arrow.ListOf(arrow.PrimitiveTypes.Int64)},
		{Name: TopInput, Type: arrow.PrimitiveTypes.Int64},
		{Name: ExcludeInput, Type: arrow.ListOf(ItemType(s))},
		{Name: AmongInput, Type: arrow.ListOf(ItemType(s))},
		{Name: RepeatsInput, Type: arrow.FixedWidthTypes.Boolean},
	}
}
