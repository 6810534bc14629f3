package tidemill

// RecommendSpec describes a job that predicts each user's next item from a log of events, such as plays or purchases.
// Submit adds the column "history" to Spec.Columns, which lists the user's earlier items.
type RecommendSpec struct {
	Column string   `json:"column" yaml:"column"` // the column that holds the item
	By     []string `json:"by" yaml:"by"`         // the columns that identify the user or session
	// Type is the type in which items are returned: ItemsText, ItemsInt64 or ItemsUint64. Submit sets it from the column.
	Type string `json:"type,omitempty" yaml:"type"`
}

// Values of RecommendSpec.Type.
const (
	ItemsText   = "text"
	ItemsInt64  = "int64"
	ItemsUint64 = "uint64"
)
