package gatebench

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// linearTrainingPass is one pass of a linear model over a stream.
type linearTrainingPass struct {
	*sparseInputStream
	opt              optimizer
	every            int
	mean, scale      float64 // mean and standard deviation that standardize a regression's labels
	weights, squares []float32
	versions         [][]float32 // weights of each version; version n is at index n-1
	// baseline is the baseline's prediction for each row. With more than two classes, a prediction is the probability
	// of the row's label.
	baseline    []float64
	progressive float64 // total loss of all rows, each predicted before the model was trained on it
}

func newLinearTrainingPass(s *sparseInputStream, opt optimizer, every int) *linearTrainingPass {
	size := len(s.ids) * max(1, s.classes)
	t := &linearTrainingPass{sparseInputStream: s, opt: opt, every: every, scale: 1, weights: make([]float32, size), squares: make([]float32, size)}
	sum, rows := 0.5, 1.0 // running label sum and row count for the baseline's prediction
	if s.regression {
		first, variance := s.labels[:100], 0.0
		for _, y := range first {
			t.mean += y / 100
		}
		for _, y := range first {
			variance += (y - t.mean) * (y - t.mean) / 100
		}
		t.scale, sum, rows = math.Sqrt(variance)+1e-6, 0, 0
	}
	counts := make([]float64, s.classes)
	for _, y := range s.labels {
		p := sum / max(1, rows)
		if s.classes > 0 {
			p = (counts[int(y)] + 1/float64(s.classes)) / rows
			counts[int(y)]++
		}
		t.baseline = append(t.baseline, p)
		sum, rows = sum+y, rows+1
	}
	return t
}

// trainLinearModel trains on a whole stream, with a version at the given interval.
func trainLinearModel(s *sparseInputStream, opt optimizer, every int) *linearTrainingPass {
	t := newLinearTrainingPass(s, opt, every)
	for i := range s.labels {
		t.trainOnRow(i)
		if (i+1)%every == 0 {
			t.makeVersion()
		}
	}
	return t
}

// makeVersion copies the weights, and returns the number of that version.
func (t *linearTrainingPass) makeVersion() int64 {
	t.versions = append(t.versions, slices.Clone(t.weights))
	return int64(len(t.versions))
}

// trainOnRow trains on one row.
func (t *linearTrainingPass) trainOnRow(row int) {
	p, y := t.predict(t.weights, row), t.labels[row]
	t.progressive += t.predictionLoss(p, y)
	if t.classes == 0 {
		t.applyGradient(row, 0, max(-5, min(5, (y-p)/t.scale)))
		return
	}
	for class, p := range t.softmax(t.weights, row) {
		t.applyGradient(row, class, boolToFloat(class == int(y))-p)
	}
}

func (t *linearTrainingPass) applyGradient(row, class int, gradient float64) {
	for _, in := range t.row(row) {
		at, d := class*len(t.ids)+int(in.id), gradient*float64(in.value)
		if t.opt.adagrad {
			t.squares[at] += float32(d * d)
			d /= math.Sqrt(float64(t.squares[at]) + 1e-6)
		}
		t.weights[at] += float32(t.opt.rate * d)
	}
}

func (t *linearTrainingPass) dotWithRow(weights []float32, row int) float64 {
	var sum float32
	for _, in := range t.row(row) {
		sum += weights[in.id] * in.value
	}
	return float64(sum)
}

func (t *linearTrainingPass) softmax(weights []float32, row int) []float64 {
	out, sum := make([]float64, t.classes), 0.0
	for class := range out {
		out[class] = math.Exp(max(-12, min(12, t.dotWithRow(weights[class*len(t.ids):], row))))
		sum += out[class]
	}
	for class := range out {
		out[class] /= sum
	}
	return out
}

func (t *linearTrainingPass) predict(weights []float32, row int) float64 {
	switch {
	case t.classes > 0:
		return t.softmax(weights, row)[int(t.labels[row])]
	case t.regression:
		return t.mean + t.scale*t.dotWithRow(weights, row)
	}
	return 1 / (1 + math.Exp(-max(-12, min(12, t.dotWithRow(weights, row)))))
}

func (t *linearTrainingPass) predictionLoss(p, y float64) float64 {
	switch {
	case t.regression:
		return (p - y) * (p - y) / 2
	case y > 0.5 || t.classes > 0:
		return -math.Log(p)
	}
	return -math.Log1p(-p)
}

// versionLoss returns the loss of a version on a row. Version 0 is the baseline.
func (t *linearTrainingPass) versionLoss(version int64, row int) float64 {
	if version == 0 {
		return t.predictionLoss(t.baseline[row], t.labels[row])
	}
	return t.predictionLoss(t.predict(t.versions[version-1], row), t.labels[row])
}

// bufferRow buffers a row for the gate. newest is the loss of the newest version, with its live updates. The caller passes
// the row on before it scores another.
func (t *linearTrainingPass) bufferRow(d *gateDriver, row int, newest float64) {
	d.bufferRow(t.labels[row], t.versionLoss(0, row), newest, t.versionLoss(d.Anchor().Version, row))
	if before := d.BeforeRun(); before != 0 {
		d.rows.Before = []float32{float32(t.versionLoss(before, row))}
	}
}

// fillLossesVersusNewest fills in the losses of a version and of the gate's newest one, as the judge computes them. It uses up to 5,000
// rows from the end of the range [first, next).
func (t *linearTrainingPass) fillLossesVersusNewest(d *gateDriver, e *gate.Offer, first, next int) {
	from := next
	for events := 0; from > first && next-from < 5000 && (next-from < 500 || events < 20); {
		from--
		if t.regression && t.labels[from] != 0 || !t.regression && t.versionLoss(0, from) > math.Ln2 {
			events++
		}
	}
	n := float64(next - from)
	for row := from; row < next; row++ {
		own, before := t.versionLoss(e.Version, row), t.versionLoss(d.Newest().Version, row)
		e.Worse = append(e.Worse, d.Unit(1)*(own-before))
		e.Loss, e.Before, e.Baseline = e.Loss+own/n, e.Before+before/n, e.Baseline+t.versionLoss(0, row)/n
	}
}
