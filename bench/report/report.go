package report

import (
	"bufio"
	"encoding/json"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Report holds the results of one run of one benchmark.
type Report struct {
	Bench   string    `json:"bench"`
	About   string    `json:"about"` // one sentence that describes the measurement
	Machine Machine   `json:"machine"`
	Began   time.Time `json:"began"`
	Seconds float64   `json:"seconds"` // duration of the whole benchmark
	Results []Result  `json:"results"`
	Plots   []Plot    `json:"plots,omitempty"`
	Notes   []string  `json:"notes,omitempty"` // explanations needed to interpret the figures
	// Figures holds summary figures of the whole run, by name. In JSON they appear at the top level, next to the other
	// fields.
	Figures map[string]float64 `json:"-"`
}

// MarshalJSON implements json.Marshaler.
func (r *Report) MarshalJSON() ([]byte, error) {
	type plain Report
	data, err := json.Marshal((*plain)(r))
	if err != nil || len(r.Figures) == 0 {
		return data, err
	}
	kept := map[string]float64{}
	for name, v := range r.Figures {
		if !math.IsNaN(v) && !math.IsInf(v, 0) {
			kept[name] = v
		}
	}
	figures, err := json.Marshal(kept)
	if err != nil || len(kept) == 0 {
		return data, err
	}
	return append(append(figures[:len(figures)-1], ','), data[1:]...), nil
}

// Machine describes the machine on which the figures were measured.
type Machine struct {
	OS        string `json:"os"`
	Arch      string `json:"arch"`
	CPU       string `json:"cpu,omitempty"` // processor model; empty if the system does not report it
	Cores     int    `json:"cores"`
	Level     string `json:"level"` // highest instruction level that internal/compute/kernel supports on this machine
	GoVersion string `json:"go"`
}

// ThisMachine describes the machine that the program runs on.
func ThisMachine() Machine {
	return Machine{OS: runtime.GOOS, Arch: runtime.GOARCH, CPU: cpuModel(), Cores: runtime.GOMAXPROCS(0), Level: kernel.Best().String(), GoVersion: runtime.Version()}
}

// cpuModel returns the processor's name from /proc/cpuinfo, or "" if it is unavailable.
func cpuModel() string {
	f, err := os.Open("/proc/cpuinfo")
	if err != nil {
		return ""
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		if name, value, ok := strings.Cut(s.Text(), ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// Result is one measurement.
type Result struct {
	// Name consists of the benchmark's name and its settings, such as "stream/op=read/rows=4096".
	Name string `json:"name"`
	N    int64  `json:"n"` // number of timed operations; at least 1
	// Metrics holds the measured values by unit, such as "rows/s" or "ns/op". All values are finite.
	Metrics map[string]float64 `json:"metrics"`
	// Digest is the digest of the model that the measured job trained; empty if the benchmark does not report one.
	Digest string `json:"digest,omitempty"`
}

// New returns an empty report whose start time is now.
func New(bench, about string) *Report {
	return &Report{Bench: bench, About: about, Machine: ThisMachine(), Began: time.Now(), Results: []Result{}}
}

// Add appends a result. It omits metrics that are NaN or infinite, because those were not measured.
func (r *Report) Add(name string, n int64, metrics map[string]float64) {
	kept := map[string]float64{}
	for unit, v := range metrics {
		if !math.IsNaN(v) && !math.IsInf(v, 0) {
			kept[unit] = v
		}
	}
	r.Results = append(r.Results, Result{Name: r.Bench + "/" + name, N: max(1, n), Metrics: kept})
}

// Note appends an explanation to the report's notes.
func (r *Report) Note(s string) { r.Notes = append(r.Notes, s) }

// Done records the duration of the benchmark and returns r.
func (r *Report) Done() *Report {
	r.Seconds = time.Since(r.Began).Seconds()
	return r
}

// Values returns the values of a unit in all results with the given name. The name excludes the benchmark's prefix.
func (r *Report) Values(name, unit string) []float64 {
	var out []float64
	for _, x := range r.Results {
		if v, ok := x.Metrics[unit]; ok && x.Name == r.Bench+"/"+name {
			out = append(out, v)
		}
	}
	return out
}

// Median returns the median of Values, or NaN when there are none.
func (r *Report) Median(name, unit string) float64 { return Median(r.Values(name, unit)) }

// Median returns the median of v, or NaN if v is empty. For an even count it is the mean of the two middle values. It
// does not modify v.
func Median(v []float64) float64 {
	if len(v) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// Quantile returns the q-th quantile of v by the nearest-rank method, or NaN if v is empty. q must be in [0, 1]. It
// does not modify v.
func Quantile(v []float64, q float64) float64 {
	if len(v) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(v))
	at := int(math.Ceil(q*float64(len(s)))) - 1
	return s[max(0, min(at, len(s)-1))]
}
