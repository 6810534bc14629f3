package progress

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/compute/metric"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/jobs"
)

const (
	bins       = 512 // number of histogram bins for the score's logit, over [-logitMax, logitMax]
	logitMax   = 12
	maxWindows = 64
	// FirstWindow is the initial width of a window, in offsets of each partition. When more than maxWindows windows are
	// needed, pairs of them merge and the width doubles.
	FirstWindow    = 1000
	stateFormat    = 1 // format byte of a state in which every example has weight 1
	weightedFormat = 2 // format byte of a weighted state, which stores sums of weights instead of counts
	incidentFormat = 3 // format byte of a state with incidents, whose examples have weight 1
)

// MetricSums holds the totals over one window or over all examples. Every field except N is weighted.
type MetricSums struct {
	N         int64 // unweighted number of examples
	Weight    float64
	Loss      float64
	Correct   float64
	Score     float64
	Label     float64
	LabelSq   float64
	NoChange  float64 // weight of the examples whose label equals the previous label
	NoChangeN float64
	Pos, Neg  []float64 // histograms of the score's logit for positive and negative examples; binary labels only
}

// State accumulates the progressive validation metrics of a job. One of the job's shards, the home shard, holds it.
type State struct {
	labelType  string
	width      int64
	total      MetricSums
	windows    []MetricSums
	last       []float32 // last label of each partition; NaN before its first example
	classes    map[float32]float64
	weighted   bool           // true once any example has had a weight other than 1
	log        alertLog       // only for Anomalies
	incidents  *incidentState // only for jobs with task.HasIncidents
	classCount int            // number of the job's classes; not stored
	otherLoss  *tidemill.Spec // the job, if it has classes and another loss than log loss; not stored
}

// UseLossOf makes the reports give the baseline's loss by the formula of a job, as the outcomes do.
func (s *State) UseLossOf(job *tidemill.Spec) {
	s.classCount = len(job.Label.Classes)
	if job.Label.Type != tidemill.Regression && engine.OtherLossName(job) != "" && s.labelType != likelihood {
		s.otherLoss = job
	}
}

// leastOtherLoss returns the loss of the best constant. positives is the mean of a binary label.
func (s *State) leastOtherLoss(positives float64) float64 {
	labels, weights := []float32{0, 1}, []float64{1 - positives, positives}
	if s.labelType == tidemill.Multiclass {
		labels, weights = nil, nil
		for k := range s.otherLoss.Label.Classes {
			labels, weights = append(labels, float32(k)), append(weights, s.classes[float32(k)])
		}
	}
	_, loss := engine.BestConstant(s.otherLoss, labels, weights)
	return loss
}

// New returns an empty state for a label type, or for Anomalies.
func New(labelType string) *State {
	return &State{labelType: labelType, width: FirstWindow, classes: map[float32]float64{}}
}

// ownBaseline takes the place of the label type in the state of a regression whose task supplies its baseline. The Score of its
// outcomes is the baseline's loss.
const ownBaseline = "regression with baseline"

// likelihood is like ownBaseline, for a task with task.OutcomeLogLoss or task.GraphLoss. Its rows have no labels to be right or wrong about.
// A worker does not fit the baseline of task.GraphLoss, and gives 0 for its loss.
const likelihood = "likelihood with baseline"

// NewForJob returns an empty state for a job.
func NewForJob(s *tidemill.Spec) *State {
	switch o := task.ObjectiveOf(s); {
	case !o.HasConstant():
		return New(likelihood)
	case o.OwnBaselineName != "":
		return New(ownBaseline)
	}
	state := New(Kind(s))
	if task.HasIncidents(s) {
		state.incidents = new(incidentState)
	}
	return state
}

// Add adds the outcomes of a batch that starts at offset first of a partition. outcomes and weights are encoded by
// AppendEncodedOutcomes and AppendExampleWeights. The batches of one partition must be added in offset order, each once.
func (s *State) Add(partition int, first int64, outcomes, weights []byte) error {
	if len(outcomes)%outcomeBytes != 0 || len(weights) != 0 && len(weights)/4*outcomeBytes != len(outcomes) {
		return fmt.Errorf("progress: outcomes of %d bytes with weights of %d: %w", len(outcomes), len(weights), tidemill.ErrCorrupt)
	}
	for len(s.last) <= partition {
		s.last = append(s.last, float32(math.NaN()))
	}
	for i := range len(outcomes) / outcomeBytes {
		o := decodeOutcomeAt(outcomes, i)
		if s.listsAlerts() {
			s.log.add(s.total.N+1, o)
			o.Label, o.Correct = 0, false
		}
		if s.total.Weight == 0 && s.labelType == tidemill.Regression {
			// The first prediction of a regression is a blind guess whose error could outweigh all others, so its loss
			// is not counted.
			o.Loss = 0
		}
		weight := 1.0
		if len(weights) > 0 {
			weight = float64(math.Float32frombits(binary.LittleEndian.Uint32(weights[4*i:])))
		}
		s.addToTotal(partition, o, weight, s.curveWindowSumsAt(first+int64(i)))
		if s.incidents != nil {
			s.incidents.mark(s.total.N, int64(s.total.Loss))
		}
	}
	return nil
}

// addToTotal adds a partition's next outcome to the total, and to window unless it is nil.
func (s *State) addToTotal(partition int, o Outcome, weight float64, window *MetricSums) {
	known := s.last[partition] == s.last[partition]
	same := s.last[partition] == o.Label
	s.last[partition] = o.Label
	s.weighted = s.weighted || weight != 1
	score := 0
	if s.labelType == tidemill.Binary {
		score = logitBin(o.Score)
	}
	s.addOutcome(&s.total, o, weight, score, known, same)
	if window != nil {
		s.addOutcome(window, o, weight, score, known, same)
	}
	if s.labelType == tidemill.Multiclass {
		s.classes[o.Label] += weight
	}
}

// addOutcome adds one outcome to t. For binary labels, score is the histogram bin of its score.
func (s *State) addOutcome(t *MetricSums, o Outcome, weight float64, score int, known, same bool) {
	t.N++
	if weight == 0 { // skip the example, because 0 times an infinite loss would be NaN
		return
	}
	t.Weight += weight
	t.Loss += weight * float64(o.Loss)
	t.Score += weight * float64(o.Score)
	t.Label += weight * float64(o.Label)
	t.LabelSq += weight * (float64(o.Label) * float64(o.Label))
	t.Correct += kernel.Choose(o.Correct, weight, 0)
	if known {
		t.NoChangeN += weight
		t.NoChange += kernel.Choose(same, weight, 0)
	}
	if s.labelType == tidemill.Binary {
		if t.Pos == nil {
			t.Pos, t.Neg = make([]float64, bins), make([]float64, bins)
		}
		t.Pos[score] += kernel.Choose(o.Label >= 0.5, weight, 0)
		t.Neg[score] += kernel.Choose(o.Label >= 0.5, 0, weight)
	}
}

func logitBin(p float32) int {
	x := math.Log(float64(p) / (1 - float64(p)))
	if x != x {
		return 0
	}
	// Clamp before converting to int, because a probability of 1 has an infinite logit.
	return int(max(0, min(bins-1, (x+logitMax)*bins/(2*logitMax))))
}

func (s *State) curveWindowSumsAt(offset int64) *MetricSums {
	for offset/s.width >= maxWindows {
		merged := s.windows[:0]
		for i := 0; i < len(s.windows); i += 2 {
			w := s.windows[i]
			if i+1 < len(s.windows) {
				w.merge(&s.windows[i+1])
			}
			merged = append(merged, w)
		}
		clear(s.windows[len(merged):])
		s.windows = merged
		s.width *= 2
	}
	k := int(offset / s.width)
	for len(s.windows) <= k {
		s.windows = append(s.windows, MetricSums{})
	}
	return &s.windows[k]
}

func (t *MetricSums) merge(o *MetricSums) {
	t.N += o.N
	t.Weight += o.Weight
	t.Loss += o.Loss
	t.Correct += o.Correct
	t.Score += o.Score
	t.Label += o.Label
	t.LabelSq += o.LabelSq
	t.NoChange += o.NoChange
	t.NoChangeN += o.NoChangeN
	if o.Pos != nil {
		if t.Pos == nil {
			t.Pos, t.Neg = make([]float64, bins), make([]float64, bins)
		}
		for i := range o.Pos {
			t.Pos[i] += o.Pos[i]
			t.Neg[i] += o.Neg[i]
		}
	}
}

// Examples returns how many outcomes were added.
func (s *State) Examples() int64 { return s.total.N }

// Weight returns the total weight of the added outcomes.
func (s *State) Weight() float64 { return s.total.Weight }

// Prior returns the constant baseline's prediction for the labels so far: the positive rate, the mean, or the frequency
// of each class by class index.
func (s *State) Prior(outputs int) []float32 {
	p := make([]float32, outputs)
	n := s.total.Weight
	if s.labelType != tidemill.Multiclass {
		if n > 0 {
			p[0] = float32(s.total.Label / n)
		}
		return p
	}
	for k := range p {
		p[k] = float32((s.classes[float32(k)] + 1) / (n + float64(outputs)))
	}
	return p
}

// Total returns the report on all examples.
func (s *State) Total() jobs.Report { return s.reportFromSums(&s.total, &s.total) }

// Since returns the report on the examples from offset first on. first is rounded up to a window boundary.
func (s *State) Since(first int64) jobs.Report {
	var t MetricSums
	for k := int((first + s.width - 1) / s.width); k < len(s.windows); k++ {
		t.merge(&s.windows[k])
	}
	return s.reportFromSums(&t, &s.total)
}

// Recent returns the report on the newest windows that together hold at least n examples.
func (s *State) Recent(n int64) jobs.Report {
	var t MetricSums
	for k := len(s.windows) - 1; k >= 0 && t.N < n; k-- {
		t.merge(&s.windows[k])
	}
	return s.reportFromSums(&t, &s.total)
}

// reportFromSums returns the report on the examples of t. upTo holds the sums of these examples and of all before them.
func (s *State) reportFromSums(t, upTo *MetricSums) jobs.Report {
	r := jobs.Report{Examples: t.N}
	n := t.Weight
	if n == 0 {
		return r
	}
	r.Loss = t.Loss / n
	if t.NoChangeN > 0 {
		r.NoChangeAccuracy = t.NoChange / t.NoChangeN
	}
	r.Accuracy = t.Correct / n
	mean := t.Label / n
	switch s.labelType {
	case Anomalies:
		r.NoChangeAccuracy = 0
	case ownBaseline:
		r.BaselineLoss, r.PriorLoss = t.Score/n, t.Score/n
	case likelihood:
		r.BaselineLoss, r.PriorLoss, r.Accuracy, r.NoChangeAccuracy = t.Score/n, t.Score/n, 0, 0
	case tidemill.Regression:
		r.BaselineLoss, r.PriorLoss = s.baselineLoss(t, upTo), (t.LabelSq/n-mean*mean)/2
	case tidemill.Multiclass:
		r.BaselineLoss, r.PriorLoss = s.baselineLoss(t, upTo), metric.BaselineLogLoss(slices.Sorted(maps.Values(s.classes)), s.total.Weight)
	default:
		r.BaselineLoss, r.PriorLoss = s.baselineLoss(t, upTo), metric.BaselineLogLoss([]float64{mean, 1 - mean}, 1)
		var ranking metric.AUCAccumulator
		for bin := len(t.Pos) - 1; bin >= 0; bin-- {
			ranking.Add(t.Pos[bin], t.Neg[bin])
		}
		r.AUC, _ = ranking.AUC()
		if t.Label > 0 {
			r.Calibration = t.Score / t.Label
		}
	}
	if s.otherLoss != nil {
		r.PriorLoss = s.leastOtherLoss(mean)
		r.BaselineLoss = r.PriorLoss
	}
	if r.PriorLoss > 0 {
		r.NE = r.Loss / r.PriorLoss
	}
	return r
}

// AppendBinary appends the encoded state: a format byte, the window width, and then the total and the windows.
// Histograms are stored as (gap, count) varint pairs. A weighted state has another format byte and stores counts as
// float64.
func (s *State) AppendBinary(dst []byte) ([]byte, error) {
	count := appendUvarintCount
	switch {
	case s.weighted:
		count = appendFloat
		dst = append(dst, weightedFormat)
	case s.incidents != nil:
		dst = append(dst, incidentFormat)
	default:
		dst = append(dst, stateFormat)
	}
	dst = binary.AppendUvarint(dst, uint64(len(s.labelType)))
	dst = append(dst, s.labelType...)
	dst = binary.AppendUvarint(dst, uint64(s.width))
	dst = binary.AppendUvarint(dst, uint64(len(s.last)))
	for _, v := range s.last {
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(v))
	}
	dst = binary.AppendUvarint(dst, uint64(len(s.windows)))
	dst = s.total.appendEncoded(dst, s.weighted)
	for i := range s.windows {
		dst = s.windows[i].appendEncoded(dst, s.weighted)
	}
	// Write class counts in ascending class order, so that equal states have equal bytes.
	dst = binary.AppendUvarint(dst, uint64(len(s.classes)))
	for _, k := range slices.Sorted(maps.Keys(s.classes)) {
		dst = binary.AppendUvarint(dst, uint64(k))
		dst = count(dst, s.classes[k])
	}
	if s.listsAlerts() {
		dst = s.log.appendEncoded(dst)
	}
	if s.incidents != nil {
		return s.incidents.appendEncoded(dst)
	}
	return dst, nil
}

func appendUvarintCount(dst []byte, x float64) []byte { return binary.AppendUvarint(dst, uint64(x)) }

func appendFloat(dst []byte, x float64) []byte {
	return binary.LittleEndian.AppendUint64(dst, math.Float64bits(x))
}

func (t *MetricSums) appendEncoded(dst []byte, weighted bool) []byte {
	count := appendUvarintCount
	dst = binary.AppendUvarint(dst, uint64(t.N))
	if weighted {
		count = appendFloat
		dst = count(dst, t.Weight)
	}
	for _, v := range []float64{t.Correct, t.NoChange, t.NoChangeN} {
		dst = count(dst, v)
	}
	for _, v := range []float64{t.Loss, t.Score, t.Label, t.LabelSq} {
		dst = appendFloat(dst, v)
	}
	for _, h := range [][]float64{t.Pos, t.Neg} {
		n := 0
		for _, c := range h {
			if c > 0 {
				n++
			}
		}
		dst = binary.AppendUvarint(dst, uint64(n))
		prev := 0
		for i, c := range h {
			if c > 0 {
				dst = binary.AppendUvarint(dst, uint64(i-prev))
				dst = count(dst, c)
				prev = i
			}
		}
	}
	return dst
}

// Load decodes a state that AppendBinary wrote. It returns tidemill.ErrCorrupt for malformed data.
func Load(data []byte) (*State, error) {
	r := stateDecoder{data: data}
	format := r.byte()
	if format < stateFormat || format > incidentFormat {
		return nil, fmt.Errorf("progress: state of format %d: %w", format, tidemill.ErrCorrupt)
	}
	r.weighted = format == weightedFormat
	s := New(string(r.bytes(r.uint(64))))
	s.weighted = r.weighted
	s.width = int64(r.uint(math.MaxInt64))
	if s.width < 1 {
		r.bad = true
	}
	s.last = make([]float32, r.uint(1<<16))
	for i := range s.last {
		s.last[i] = math.Float32frombits(uint32(r.fixedWidthUint(4)))
	}
	n := r.uint(maxWindows)
	s.total = r.metricSums()
	for range n {
		s.windows = append(s.windows, r.metricSums())
	}
	for range r.uint(1 << 20) {
		k := r.uint(1 << 24)
		s.classes[float32(k)] = r.exampleCount(math.MaxInt64)
		if r.bad {
			break
		}
	}
	if s.listsAlerts() {
		s.log = r.alertLog(s.total.N)
	}
	if format == incidentFormat {
		s.incidents = r.incidentState()
	}
	if r.bad || len(r.data) != 0 {
		return nil, fmt.Errorf("progress: damaged state: %w", tidemill.ErrCorrupt)
	}
	return s, nil
}

type stateDecoder struct {
	data     []byte
	weighted bool // true if counts are stored as float64 sums of weights
	bad      bool
}

func (r *stateDecoder) fail() { r.bad, r.data = true, nil }

func (r *stateDecoder) byte() byte {
	if len(r.data) == 0 {
		r.fail()
		return 0
	}
	b := r.data[0]
	r.data = r.data[1:]
	return b
}

func (r *stateDecoder) uint(most uint64) uint64 {
	v, n := binary.Uvarint(r.data)
	if n <= 0 || v > most {
		r.fail()
		return 0
	}
	r.data = r.data[n:]
	return v
}

func (r *stateDecoder) bytes(n uint64) []byte {
	if uint64(len(r.data)) < n {
		r.fail()
		return nil
	}
	b := r.data[:n]
	r.data = r.data[n:]
	return b
}

func (r *stateDecoder) fixedWidthUint(n uint64) uint64 {
	b := r.bytes(n)
	var v uint64
	for i := len(b) - 1; i >= 0; i-- {
		v = v<<8 | uint64(b[i])
	}
	return v
}

// exampleCount reads a number of examples, or their total weight in a weighted state.
func (r *stateDecoder) exampleCount(most uint64) float64 {
	if !r.weighted {
		return float64(r.uint(most))
	}
	v := math.Float64frombits(r.fixedWidthUint(8))
	if !(v >= 0) || math.IsInf(v, 0) {
		r.fail()
		return 0
	}
	return v
}

func (r *stateDecoder) metricSums() MetricSums {
	t := MetricSums{N: int64(r.uint(math.MaxInt64))}
	t.Weight = float64(t.N)
	if r.weighted {
		t.Weight = r.exampleCount(0)
	}
	for _, p := range []*float64{&t.Correct, &t.NoChange, &t.NoChangeN} {
		*p = r.exampleCount(math.MaxInt64)
	}
	for _, p := range []*float64{&t.Loss, &t.Score, &t.Label, &t.LabelSq} {
		*p = math.Float64frombits(r.fixedWidthUint(8))
	}
	var h [2][]float64
	for k := range h {
		n := r.uint(bins)
		if n > 0 {
			h[k] = make([]float64, bins)
		}
		at := uint64(0)
		for range n {
			at += r.uint(bins)
			c := r.exampleCount(math.MaxUint32)
			if at >= bins || r.bad {
				r.fail()
				return t
			}
			h[k][at] = c
		}
	}
	t.Pos, t.Neg = h[0], h[1]
	if (t.Pos == nil) != (t.Neg == nil) {
		if t.Pos == nil {
			t.Pos = make([]float64, bins)
		} else {
			t.Neg = make([]float64, bins)
		}
	}
	return t
}
