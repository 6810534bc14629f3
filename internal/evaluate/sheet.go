package evaluate

import (
	"math"

	"github.com/tidemill/tidemill"
)

// Sheet collects rows with their predictions. It keeps them all, since ranks need every one.
type Sheet struct {
	label   tidemill.LabelSpec
	outputs int
	labels  []float64
	weights []float64 // nil while all weigh 1
	guesses []float32 // [rows × outputs]
}

// New returns a Sheet for a model with this label.
func New(label tidemill.LabelSpec) *Sheet {
	return &Sheet{label: label, outputs: max(1, len(label.Classes))}
}

// Add takes a row: its label as a model reads it (a class's number, 0 or 1, or the value), its weight and what was predicted for it,
// without the label's offset.
func (s *Sheet) Add(label, weight float64, guess []float32) error {
	if len(guess) != s.outputs {
		return tidemill.Invalid("a row has %d predictions, and its label %d", "", len(guess), s.outputs)
	}
	if weight != 1 && s.weights == nil {
		s.weights = make([]float64, len(s.labels), max(64, cap(s.labels)))
		for i := range s.weights {
			s.weights[i] = 1
		}
	}
	s.labels, s.guesses = append(s.labels, label), append(s.guesses, guess...)
	if s.weights != nil {
		s.weights = append(s.weights, weight)
	}
	return nil
}

// Rows is how many rows were added.
func (s *Sheet) Rows() int64 { return int64(len(s.labels)) }

func (s *Sheet) weight(i int) float64 {
	if s.weights == nil {
		return 1
	}
	return s.weights[i]
}

// residual is by how much the predicted number of row i exceeds its label.
func (s *Sheet) residual(i int) float64 {
	return float64(s.guesses[i]) - (s.labels[i] - s.label.Offset)
}

// Loss is the log loss of classes or the RMSE of numbers, as Result has them; NaN where no row weighs anything.
func (s *Sheet) Loss() float64 {
	var loss, total float64
	for i, y := range s.labels {
		w, p := s.weight(i), s.guesses[i*s.outputs:(i+1)*s.outputs]
		total += w
		switch {
		case s.label.Type == tidemill.Regression:
			loss += w * s.residual(i) * s.residual(i)
		case s.outputs > 1:
			loss += w * logLoss(float64(p[int(y)]))
		case y == 1:
			loss += w * logLoss(float64(p[0]))
		default:
			loss += w * logLoss(1-float64(p[0]))
		}
	}
	if loss /= total; s.label.Type == tidemill.Regression {
		return math.Sqrt(loss)
	}
	return loss
}

// Result is what a model is worth on some rows. A figure is nil where the rows do not tell it: the AUC, say, where all have one label.
type Result struct {
	Rows int64 `json:"rows"`

	// Of classes. ConstantLogLoss is that of the labels' own frequencies on the same rows, which knows nothing else.
	LogLoss          *float64 `json:"log_loss,omitempty"`
	ConstantLogLoss  *float64 `json:"constant_log_loss,omitempty"`
	AUC              *float64 `json:"auc,omitempty"` // of several classes the mean of each one's against the rest
	AveragePrecision *float64 `json:"average_precision,omitempty"`
	Brier            *float64 `json:"brier,omitempty"`
	Accuracy         *float64 `json:"accuracy,omitempty"`
	// Positives is the number of rows of the positive class, and PositiveRate their weighted share. Both are nil unless the label is binary.
	Positives    *int64   `json:"positives,omitempty"`
	PositiveRate *float64 `json:"positive_rate,omitempty"`
	// Of two classes, with a probability of 0.5 and more taken for the positive one.
	Precision *float64 `json:"precision,omitempty"`
	Recall    *float64 `json:"recall,omitempty"`
	F1        *float64 `json:"f1,omitempty"`
	// Confusion has a line for each true class and a column for each predicted one, in the order of Labels.
	Labels      []string    `json:"labels,omitempty"`
	Confusion   [][]float64 `json:"confusion_matrix,omitempty"`
	Thresholds  []Threshold `json:"thresholds,omitempty"`
	Calibration []Bin       `json:"calibration,omitempty"`
	Classes     []Class     `json:"classes,omitempty"`

	// Of numbers, in the label's own unit. ConstantRMSE is that of the rows' own mean.
	RMSE         *float64 `json:"rmse,omitempty"`
	MAE          *float64 `json:"mae,omitempty"`
	R2           *float64 `json:"r2,omitempty"`
	MeanError    *float64 `json:"mean_error,omitempty"` // above 0: predictions are too high
	ConstantRMSE *float64 `json:"constant_rmse,omitempty"`
}

// Threshold is what becomes of rows where a probability of At and more is taken for the positive class.
type Threshold struct {
	At        float64  `json:"at"`
	Precision *float64 `json:"precision"`
	Recall    *float64 `json:"recall"`
	Share     float64  `json:"share"` // of the rows that reach it
}

// Bin is the rows whose probabilities lie in one tenth from 0 to 1.
type Bin struct {
	From float64 `json:"from"`
	To   float64 `json:"to"`
	Rows int64   `json:"rows"`
	Mean float64 `json:"mean_prediction"`
	True float64 `json:"true_share"`
}

// Class is how well one of several classes is told from the rest.
type Class struct {
	Class     string   `json:"class"`
	Rows      int64    `json:"rows"`
	Precision *float64 `json:"precision"`
	Recall    *float64 `json:"recall"`
	F1        *float64 `json:"f1"`
	AUC       *float64 `json:"auc"`
}

// Result computes all figures.
func (s *Sheet) Result() Result {
	r := Result{Rows: s.Rows()}
	if r.Rows == 0 {
		return r
	}
	switch {
	case s.label.Type == tidemill.Regression:
		s.numbers(&r)
	case s.outputs > 1:
		s.severalClasses(&r)
	default:
		s.twoClasses(&r)
	}
	return r
}

// known is a figure that the rows tell, unless a division by 0 says that they do not.
func known(over, under float64) *float64 {
	if under == 0 {
		return nil
	}
	v := over / under
	return &v
}
