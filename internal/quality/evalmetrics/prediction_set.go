package evalmetrics

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// A PredictionSet collects labels with their predictions. It keeps all rows, because rank-based metrics such as AUC need them.
type PredictionSet struct {
	label       tidemill.LabelSpec
	outputs     int
	labels      []float64
	weights     []float64      // weight of each row; nil while all weights are 1
	predictions []float32      // predictions, [rows × outputs]
	ranking     []float32      // the predictions by which rows are ranked; nil if they are the same
	losses      []float64      // each row's loss, if only a graph can compute it
	baseline    []float64      // the baseline's loss on each row, as rowLoss returns it; nil if it is unknown
	otherLoss   *tidemill.Spec // the job, if its loss is neither log loss nor squared error
	scores      bool           // true if the predictions only rank the rows, and are no probabilities
	likelihoods bool           // true if each prediction is the probability of its row's outcome
	onlyLoss    bool           // true if the rows have no label to compare the predictions with

	measure      TaskMeasure
	observations []Observation // one for each row; nil if the rows have no observations
}

// New returns a PredictionSet for a model with this label.
func New(label tidemill.LabelSpec) *PredictionSet {
	return &PredictionSet{label: label, outputs: max(1, len(label.Classes))}
}

// NewForObjective returns a PredictionSet for the predictions of a job. With task.OutcomeLogLoss, rows are added with the label 1, and the
// Result has only the log loss.
func NewForObjective(o task.Objective) *PredictionSet {
	switch o.Loss {
	case task.NoLoss:
		return NewRankOnlyPredictionSet(o.Outcome)
	case task.OutcomeLogLoss:
		return &PredictionSet{label: o.Outcome, outputs: 1, likelihoods: true}
	case task.GraphLoss: // the predictions may be scores in any unit, so only a binary label has further metrics
		return &PredictionSet{label: o.Outcome, outputs: 1, scores: true, onlyLoss: o.Outcome.Column == "" || o.Outcome.Type != tidemill.Binary}
	default:
		return New(o.Outcome)
	}
}

// Positive returns the class whose probability the predictions are, or "" unless the label is binary.
func (s *PredictionSet) Positive() string {
	if s.likelihoods || s.onlyLoss {
		return ""
	}
	return Positive(s.label)
}

// NewRankOnlyPredictionSet returns a PredictionSet for a binary label and scores that only rank the rows. Its Result has no loss and no calibration.
func NewRankOnlyPredictionSet(label tidemill.LabelSpec) *PredictionSet {
	return &PredictionSet{label: label, outputs: 1, scores: true}
}

// Add adds a row's label, weight and prediction. The label is encoded as the model reads it: a class index, 0 or 1, or
// the numeric value. The prediction excludes the label's offset.
func (s *PredictionSet) Add(label, weight float64, prediction []float32) error {
	if len(prediction) != s.outputs {
		return tidemill.Invalid("a row has %d predictions, but its label needs %d", "", len(prediction), s.outputs)
	}
	if weight != 1 && s.weights == nil {
		s.weights = make([]float64, len(s.labels), max(64, cap(s.labels)))
		for i := range s.weights {
			s.weights[i] = 1
		}
	}
	s.labels, s.predictions = append(s.labels, label), append(s.predictions, prediction...)
	if s.weights != nil {
		s.weights = append(s.weights, weight)
	}
	return nil
}

// SetRanking sets the predictions by which the rows are ranked, after all rows were added. They are the served ones, if the others were
// made with a column that only training has. It keeps the slice.
func (s *PredictionSet) SetRanking(predictions []float32) { s.ranking = predictions }

// Ranked returns the rows with the predictions by which they are ranked.
func (s *PredictionSet) Ranked() *PredictionSet {
	if s.ranking == nil {
		return s
	}
	ranked := *s
	ranked.predictions, ranked.ranking = s.ranking, nil
	return &ranked
}

// SetObservations sets an observation for each row, after all rows were added. Groups of the rows then get the task's metrics. It
// keeps the slice.
func (s *PredictionSet) SetObservations(m TaskMeasure, all []Observation) {
	s.measure, s.observations = m, all
}

// Rows returns the number of rows added.
func (s *PredictionSet) Rows() int64 { return int64(len(s.labels)) }

func (s *PredictionSet) weight(i int) float64 {
	if s.weights == nil {
		return 1
	}
	return s.weights[i]
}

// residual returns the prediction for row i minus its label.
func (s *PredictionSet) residual(i int) float64 {
	return float64(s.predictions[i]) - (s.labels[i] - s.label.Offset)
}

// Result holds a model's quality metrics on some rows. A metric is nil if it is undefined for these rows, such as the
// AUC when all labels are equal.
type Result struct {
	Rows int64 `json:"rows"`

	// Classification metrics. ConstantLogLoss is the entropy of these rows' labels, which no constant could have known in advance.
	LogLoss          *float64 `json:"log_loss,omitempty"`
	ConstantLogLoss  *float64 `json:"constant_log_loss,omitempty"`
	AUC              *float64 `json:"auc,omitempty"` // area under the ROC curve; for multiclass labels, the mean of the one-versus-rest AUCs
	AveragePrecision *float64 `json:"average_precision,omitempty"`
	Brier            *float64 `json:"brier,omitempty"`
	Accuracy         *float64 `json:"accuracy,omitempty"`
	// Positives is the number of rows of the positive class, and PositiveRate their weighted share. Both are nil unless the label is binary.
	Positives    *int64   `json:"positives,omitempty"`
	PositiveRate *float64 `json:"positive_rate,omitempty"`
	// Binary classification metrics, where a probability of at least 0.5 predicts the positive class.
	Precision *float64 `json:"precision,omitempty"`
	Recall    *float64 `json:"recall,omitempty"`
	F1        *float64 `json:"f1,omitempty"`
	// Confusion has a row for each true class and a column for each predicted class, in the order of Labels.
	Labels      []string    `json:"labels,omitempty"`
	Confusion   [][]float64 `json:"confusion_matrix,omitempty"`
	Thresholds  []Threshold `json:"thresholds,omitempty"`
	Calibration []Bin       `json:"calibration,omitempty"`
	Classes     []Class     `json:"classes,omitempty"`

	// Regression metrics, in the label's unit. ConstantRMSE is the standard deviation of these rows' labels.
	RMSE         *float64 `json:"rmse,omitempty"`
	MAE          *float64 `json:"mae,omitempty"`
	R2           *float64 `json:"r2,omitempty"`
	MeanError    *float64 `json:"mean_error,omitempty"` // mean of prediction minus label; positive if predictions are too high
	ConstantRMSE *float64 `json:"constant_rmse,omitempty"`
	// Quantiles is set by the caller, for a model that has them.
	Quantiles *QuantileMetrics `json:"quantiles,omitempty"`

	tidemill.Means

	// OwnLoss is nil for a model without a loss. BaselineLogLoss or BaselineRMSE repeats its baseline, if that is its unit.
	OwnLoss         *OwnLoss `json:"own_loss,omitempty"`
	BaselineLogLoss *float64 `json:"baseline_log_loss,omitempty"`
	BaselineRMSE    *float64 `json:"baseline_rmse,omitempty"`
}

// A Threshold holds the metrics when rows with a probability of at least At are predicted as positive.
type Threshold struct {
	At        float64  `json:"at"`
	Precision *float64 `json:"precision"`
	Recall    *float64 `json:"recall"`
	Share     float64  `json:"share"` // fraction of rows whose probability reaches the threshold
}

// A Bin is one point of the calibration curve. It summarizes the rows whose probability lies between two edges of
// metric.CalibrationBin.
type Bin struct {
	From float64 `json:"from"`
	To   float64 `json:"to"`
	Rows int64   `json:"rows"`
	Mean float64 `json:"mean_prediction"`
	True float64 `json:"true_share"`
}

// Class holds the one-versus-rest metrics of one class of a multiclass label.
type Class struct {
	Class     string   `json:"class"`
	Rows      int64    `json:"rows"`
	Precision *float64 `json:"precision"`
	Recall    *float64 `json:"recall"`
	F1        *float64 `json:"f1"`
	AUC       *float64 `json:"auc"`
}

// Result computes all metrics.
func (s *PredictionSet) Result() Result {
	r := Result{Rows: s.Rows()}
	if r.Rows == 0 {
		return r
	}
	s.computeOwnLoss(&r)
	switch {
	case s.onlyLoss:
	case s.likelihoods:
		r.LogLoss = new(s.Loss())
	case s.scores:
		s.computeRankingMetrics(&r)
	case s.label.Type == tidemill.Regression:
		s.computeRegressionMetrics(&r)
	case s.outputs > 1:
		s.computeMulticlassMetrics(&r)
	default:
		s.computeBinaryMetrics(&r)
	}
	if s.outputs == 1 && !s.likelihoods && !s.scores {
		var sums tidemill.MeanSums
		for i, y := range s.labels {
			sums.Add(s.weight(i), float64(s.predictions[i]), y-s.label.Offset)
		}
		r.Means = sums.Means(s.label.Offset)
	}
	if s.ranking != nil { // all but the losses and the calibration depend on what clients get
		served := s.Ranked().Result()
		r.AUC, r.AveragePrecision, r.Accuracy, r.Classes = served.AUC, served.AveragePrecision, served.Accuracy, served.Classes
		r.Precision, r.Recall, r.F1, r.Confusion, r.Thresholds = served.Precision, served.Recall, served.F1, served.Confusion, served.Thresholds
	}
	return r
}

// ratioOrNil returns over/under, or nil if under is 0.
func ratioOrNil(over, under float64) *float64 {
	if under == 0 {
		return nil
	}
	v := over / under
	return &v
}
