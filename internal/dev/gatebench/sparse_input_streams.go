package gatebench

import (
	"compress/gzip"
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/examples"
)

// sparseInputStream is a table in time order, as sparse inputs of a linear model.
type sparseInputStream struct {
	name             string
	regression, fast bool
	classes          int // number of classes if there are more than two, and otherwise 0
	inputs           []sparseInput
	ends             []int // for each row, the index at which its entries in the inputs slice end
	labels           []float64
	ids              map[columnCategoryKey]int32
}

// columnCategoryKey names an input: a column's numeric value if value is empty, and otherwise one of its categories.
type columnCategoryKey struct {
	column int
	value  string
}

type sparseInput struct {
	id    int32
	value float32
}

func newSparseInputStream(name string) *sparseInputStream {
	return &sparseInputStream{name: name, ids: map[columnCategoryKey]int32{}}
}

func (s *sparseInputStream) row(i int) []sparseInput {
	if i == 0 {
		return s.inputs[:s.ends[0]]
	}
	return s.inputs[s.ends[i-1]:s.ends[i]]
}

func (s *sparseInputStream) addInput(k columnCategoryKey, x float64) {
	id, known := s.ids[k]
	if !known {
		id = int32(len(s.ids))
		s.ids[k] = id
	}
	s.inputs = append(s.inputs, sparseInput{id, float32(x)})
}

func (s *sparseInputStream) addNumberToRow(column int, x float64) {
	s.addInput(columnCategoryKey{column, ""}, x)
}
func (s *sparseInputStream) addCategoryToRow(column int, value string) {
	s.addInput(columnCategoryKey{column, "=" + value}, 1)
}

// endRow adds the intercept and the label.
func (s *sparseInputStream) endRow(label float64) {
	s.addNumberToRow(-1, 1)
	s.ends, s.labels = append(s.ends, len(s.inputs)), append(s.labels, label)
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func backtestStreams(ratings string) ([]*sparseInputStream, error) {
	power, err := readExampleCSV("power/elec2.csv.gz")
	if err != nil {
		return nil, err
	}
	traffic, err := readExampleCSV("intrusion/nsl-kdd-train20.csv.gz")
	if err != nil {
		return nil, err
	}
	fast := encodeElec2(power)
	fast.name, fast.fast = "elec2-fast", true
	attack := func(r []string) bool { return r[attackColumn] != "normal" }
	streams := []*sparseInputStream{
		encodeElec2(power), fast,
		encodeColumnsAsStream("kdd-bursts", reorderIntoAttackBursts(traffic), attack, attackColumn, attackColumn+1), encodeColumnsAsStream("kdd", traffic, attack, attackColumn, attackColumn+1),
		knownEffectsConfig{name: "clicks", rows: 100_000, seed: 21, rate: 0.01, signal: 1}.generateStream(),
		knownEffectsConfig{name: "steady", rows: 60_000, seed: 23, rate: 0.3, signal: 1}.generateStream(),
		knownEffectsConfig{name: "nothing", rows: 60_000, seed: 24, rate: 0.3}.generateStream(),
		knownEffectsConfig{name: "turn", rows: 60_000, seed: 26, rate: 0.3, signal: 1.5, turn: 15_000}.generateStream(),
		knownEffectsConfig{name: "cycle", rows: 60_000, seed: 27, rate: 0.3, signal: 1.5, turn: 3000}.generateStream(),
		revenueStream(100_000, 28),
	}
	if ratings == "" {
		return streams, nil
	}
	f, err := os.Open(ratings)
	if err != nil {
		return nil, tidemill.Invalid("%v", "examples/ratings/README.md says how to make the file", err)
	}
	defer f.Close()
	rows, err := readCSVRows(ratings, f)
	if err != nil {
		return nil, err
	}
	if len(rows) < 1000 || len(rows[0]) < 4 {
		return nil, tidemill.Invalid("%s is not the table of ratings", "examples/ratings/README.md says how to make it", ratings)
	}
	return append(streams, encodeColumnsAsStream("movies", rows, func(r []string) bool { return parseCell(r[3]) >= 4 }, 0, 3)), nil
}

func readExampleCSV(name string) ([][]string, error) {
	f, err := examples.FS.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, err
	}
	return readCSVRows(name, z)
}

// readCSVRows returns the rows of a CSV file without its header.
func readCSVRows(name string, in io.Reader) ([][]string, error) {
	rows, err := csv.NewReader(in).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", name, tidemill.ErrInvalid, err)
	}
	return rows[min(1, len(rows)):], nil
}

// parseCell returns the number in a cell, or 0.
func parseCell(cell string) float64 {
	x, _ := strconv.ParseFloat(cell, 64)
	return x
}

// encodeElec2 encodes the Elec2 rows as the half hour of the day, a price bucket, and five numbers.
func encodeElec2(rows [][]string) *sparseInputStream {
	s := newSparseInputStream("elec2")
	for _, r := range rows {
		s.addCategoryToRow(0, fmt.Sprint(math.Round(parseCell(r[0])*47)))
		s.addCategoryToRow(1, fmt.Sprint(max(0, min(19, 1+math.Floor(18*math.Log(parseCell(r[1])/0.01+1e-9)/math.Log(30))))))
		for c := 1; c < 6; c++ {
			s.addNumberToRow(c, parseCell(r[c]))
		}
		s.endRow(parseCell(r[6]))
	}
	return s
}

// attackColumn is the index of the NSL-KDD column that holds the kind of attack.
const attackColumn = 41

// reorderIntoAttackBursts reorders NSL-KDD into normal traffic with bursts of one kind of attack.
func reorderIntoAttackBursts(rows [][]string) (out [][]string) {
	rng, kinds := rand.New(rand.NewPCG(5, 5)), map[string][][]string{}
	for _, r := range rows {
		kinds[r[attackColumn]] = append(kinds[r[attackColumn]], r)
	}
	take := func(kind string, mean float64) (more bool) {
		n := min(len(kinds[kind]), 1+int(rng.ExpFloat64()*mean))
		out, kinds[kind] = append(out, kinds[kind][:n]...), kinds[kind][n:]
		return len(kinds[kind]) > 0
	}
	attacks := slices.DeleteFunc(slices.Sorted(maps.Keys(kinds)), func(kind string) bool { return kind == "normal" })
	for more := true; more && len(attacks) > 0; {
		more = take("normal", 600)
		if i := rng.IntN(len(attacks)); !take(attacks[i], 200) {
			attacks = slices.Delete(attacks, i, i+1)
		}
	}
	return out
}

// encodeColumnsAsStream builds a stream whose inputs are all columns except those in skip.
func encodeColumnsAsStream(name string, rows [][]string, positive func([]string) bool, skip ...int) *sparseInputStream {
	s := newSparseInputStream(name)
	var encoders []func(row []string)
	for c := range rows[0] {
		if !slices.Contains(skip, c) {
			encoders = append(encoders, s.columnEncoder(c, rows[:1000]))
		}
	}
	for _, r := range rows {
		for _, add := range encoders {
			add(r)
		}
		s.endRow(boolToFloat(positive(r)))
	}
	return s
}

// columnEncoder returns a function that adds the inputs of one column. A number yields its standardized logarithm and one
// category, which is its value or one of 16 quantile buckets of the sample. A text yields one category per word.
func (s *sparseInputStream) columnEncoder(column int, sample [][]string) func(row []string) {
	squash := func(x float64) float64 { return math.Copysign(math.Log1p(math.Abs(x)), x) }
	var values, edges []float64
	distinct, mean, variance := map[string]bool{}, 0.0, 0.0
	for _, r := range sample {
		x, err := strconv.ParseFloat(r[column], 64)
		if err != nil {
			return func(row []string) {
				for word := range strings.FieldsSeq(row[column]) {
					s.addCategoryToRow(column, word)
				}
			}
		}
		values, distinct[r[column]], mean = append(values, squash(x)), true, mean+squash(x)/float64(len(sample))
	}
	for _, x := range values {
		variance += (x - mean) * (x - mean) / float64(len(values))
	}
	slices.Sort(values)
	for q := 1; q < 16; q++ {
		edges = append(edges, values[q*len(values)/16])
	}
	return func(row []string) {
		x := squash(parseCell(row[column]))
		s.addNumberToRow(column, max(-5, min(5, (x-mean)/(math.Sqrt(variance)+1e-3))))
		if len(distinct) <= 50 {
			s.addCategoryToRow(column, row[column])
		} else {
			s.addCategoryToRow(column, strconv.Itoa(sort.SearchFloat64s(edges, x)))
		}
	}
}

// knownEffectsConfig describes a binary stream with known effects of eight numbers, a shop and a user.
type knownEffectsConfig struct {
	name         string
	rows         int
	seed         uint64
	rate, signal float64 // share of positive labels, and size of the effects
	turn         int     // number of rows after which half of the numeric effects change their sign; 0 means never
}

func (p knownEffectsConfig) generateStream() *sparseInputStream {
	s, rng := newSparseInputStream(p.name), rand.New(rand.NewPCG(p.seed, 1))
	effects := make([]float64, 500)
	for i := range effects {
		effects[i] = rng.NormFloat64()
	}
	base := math.Log(p.rate / (1 - p.rate))
	if p.rate < 0.2 {
		base -= 0.4 * p.signal * p.signal // Lower the intercept, because the random effects raise the mean of low probabilities.
	}
	for i := range p.rows {
		score := 0.0
		for c := range 8 {
			x := rng.NormFloat64()
			s.addNumberToRow(c, x)
			if c%2 == 0 && p.turn > 0 && i/p.turn%2 == 1 {
				x = -x
			}
			score += 0.35 * x
		}
		shop, u := rng.IntN(20), rng.Float64()
		user := int(400 * u * u)
		s.addCategoryToRow(8, strconv.Itoa(shop))
		s.addCategoryToRow(9, strconv.Itoa(user))
		score += 0.4*effects[shop] + 0.5*effects[20+user]
		s.endRow(boolToFloat(rng.Float64() < 1/(1+math.Exp(-base-p.signal*score))))
	}
	return s
}

// revenueStream returns a regression stream whose labels are mostly zero, and otherwise log-normal amounts.
func revenueStream(rows int, seed uint64) *sparseInputStream {
	s, rng := newSparseInputStream("revenue"), rand.New(rand.NewPCG(seed, 2))
	s.regression = true
	for range rows {
		score := 0.0
		for c := range 6 {
			x := rng.NormFloat64()
			s.addNumberToRow(c, x)
			score += 0.4 * x
		}
		shop := rng.IntN(20)
		s.addCategoryToRow(8, strconv.Itoa(shop))
		score += 0.1 * float64(shop-10)
		amount := 0.0
		if rng.Float64() < 1/(1+math.Exp(2.5-score)) {
			amount = math.Exp(2 + 0.3*score + 0.5*rng.NormFloat64())
		}
		s.endRow(amount)
	}
	return s
}
