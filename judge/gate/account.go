package gate

// Account is by how much one model's losses exceeded another's, in nats, since they were last even. e to the power of Owed is the
// odds that the other one is better: who stops as soon as they are high is seldom wrong, however often it is looked (an e-detector,
// by Shin, Ramdas and Rinaldo).
type Account struct {
	Sum float64 `json:"sum,omitempty"`
	Top float64 `json:"top,omitempty"` // the heaviest row in it
}

// Add takes the difference of a row's losses.
func (a *Account) Add(d float64) {
	a.Sum += d
	a.Top = max(a.Top, d)
	if a.Sum <= 0 {
		*a = Account{}
	}
}

// Owed leaves the heaviest row out: no single one decides.
func (a *Account) Owed() float64 { return a.Sum - a.Top }

// trailing returns by how much a version's losses exceed its predecessor's on the newest rows, from the worst place on and without
// the three heaviest rows. A difference that is no number counts as one of the heaviest.
func trailing(worse []float64) float64 {
	var a Account
	var heavy [3]float64
	for _, d := range worse {
		if !finite(d) {
			d = wild
		}
		a.Add(d)
		if a.Sum == 0 {
			heavy = [3]float64{}
			continue
		}
		for i := range heavy {
			if d > heavy[i] {
				heavy[i], d = d, heavy[i]
			}
		}
	}
	return a.Sum - heavy[0] - heavy[1] - heavy[2]
}

// wild is what a loss that is not finite counts above the constant's: four such rows reach the highest limit.
const wild = 50

// nats turns losses into nats. Log losses are; of others the constant's mean loss tells how wide their errors spread: half of a
// squared error over its mean is a normal distribution's log loss. Weights count beside the mean weight.
type nats struct {
	Rows   float64 `json:"rows,omitempty"`
	Weight float64 `json:"weight,omitempty"`
	Loss   float64 `json:"loss,omitempty"` // of the constant, weighted
}

// unit returns what a row's loss is multiplied by, given the rows before it. logs: losses are log losses.
func (n *nats) unit(weight float64, logs bool) float64 {
	switch {
	case n.Weight == 0 && logs:
		return 1
	case logs:
		return weight * n.Rows / n.Weight
	case n.Loss > 0:
		return weight * n.Rows / (2 * n.Loss)
	}
	return 0
}

// learn takes the constant's loss on a row.
func (n *nats) learn(weight, loss float64) {
	n.Rows++
	n.Weight += weight
	n.Loss += weight * loss
}
