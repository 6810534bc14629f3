package tidemill

// RecommendSpec describes a job that predicts each user's next item from a log of events, such as plays or purchases.
// Submit adds the column "history" to Spec.Columns, which lists the user's earlier items.
type RecommendSpec struct {
	// the column of the item, and the columns of the user. A job with [`recommend`](docs/guide/recommend.md) has no `label` and no
	// `features`, one lane and no staleness
	Column string   `json:"column" yaml:"column"`
	By     []string `json:"by" yaml:"by"`
	// the type of items in requests and answers: `text`, `int64` or `uint64`. Default: from the column
	//
	// Submit sets it from the column.
	Type string `json:"type,omitempty" yaml:"type"`
}

// Values of RecommendSpec.Type.
const (
	ItemsText   = "text"
	ItemsInt64  = "int64"
	ItemsUint64 = "uint64"
)
