package oip

import (
	"context"
	"strconv"
	"time"

	"github.com/tidemill/tidemill/serving"
)

// durationStat is the JSON form of a number of requests and their total time.
type durationStat struct {
	Count int64 `json:"count"`
	NS    int64 `json:"ns"`
}

// modelStatistics holds a model's request statistics in Triton's format.
type modelStatistics struct {
	Name       string                  `json:"name"`
	Version    string                  `json:"version"`
	Last       int64                   `json:"last_inference"`
	Inferences int64                   `json:"inference_count"` // number of predicted rows
	Executions int64                   `json:"execution_count"`
	Stats      map[string]durationStat `json:"inference_stats"`
}

// statistics returns the statistics of the named model, or of all models if name is empty.
func (e *adapter) statistics(ctx context.Context, name, version string) ([]modelStatistics, error) {
	names := []string{name}
	if name == "" {
		names = e.s.Models(ctx)
	}
	all := []modelStatistics{}
	for _, n := range names {
		d, err := e.s.Describe(ctx, n, version)
		if err != nil {
			if name == "" {
				continue // the model has no version yet
			}
			return nil, err
		}
		t := e.s.Traffic(n)
		of := func(d time.Duration) durationStat { return durationStat{t.Answered, int64(d)} }
		stats := modelStatistics{
			Name: n, Version: strconv.FormatInt(d.Version, 10), Inferences: t.Rows, Executions: t.Answered,
			Stats: map[string]durationStat{
				"success": of(t.Took), "fail": {t.Refused + t.Wrong + t.Failed + t.Cancelled, int64(t.Lost)},
				"queue": of(t.Queued), "compute_infer": of(t.Computed), "compute_input": of(0), "compute_output": of(0),
			},
		}
		if !t.Last.IsZero() {
			stats.Last = t.Last.UnixMilli()
		}
		all = append(all, stats)
	}
	return all, nil
}

// modelConfig describes a model in Triton's configuration format. Triton's tools request it before they send traffic.
type modelConfig struct {
	Name     string               `json:"name"`
	Platform string               `json:"platform"`
	Backend  string               `json:"backend"`
	MaxBatch int                  `json:"max_batch_size"`
	Inputs   []tritonTensorConfig `json:"input"`
	Outputs  []tritonTensorConfig `json:"output"`
}

type tritonTensorConfig struct {
	Name string  `json:"name"`
	Type string  `json:"data_type"` // Triton's type name, such as TYPE_FP32
	Dims []int64 `json:"dims"`      // dimensions of one row
	// Optional is true if the server fills in the input when a request omits it.
	Optional bool `json:"optional,omitempty"`
}

func (e *adapter) modelConfig(ctx context.Context, name, version string) (*modelConfig, error) {
	d, err := e.s.Describe(ctx, name, version)
	if err != nil {
		return nil, err
	}
	c := &modelConfig{Name: d.Model, Platform: "tidemill", Backend: "tidemill", MaxBatch: d.MaxRows}
	for _, f := range d.Inputs {
		c.Inputs = append(c.Inputs, tritonTensorConfigOf(f))
	}
	for _, f := range d.Optional {
		t := tritonTensorConfigOf(f)
		t.Optional = true
		c.Inputs = append(c.Inputs, t)
	}
	c.Outputs = []tritonTensorConfig{tritonTensorConfigOf(d.Output)}
	for _, f := range d.Further {
		c.Outputs = append(c.Outputs, tritonTensorConfigOf(f))
	}
	return c, nil
}

func tritonTensorConfigOf(f serving.Field) tritonTensorConfig {
	t := tritonTensorConfig{Name: f.Name, Type: "TYPE_" + f.Datatype, Dims: f.Shape[1:]}
	if f.Datatype == "BYTES" {
		t.Type = "TYPE_STRING"
	}
	if len(t.Dims) == 0 {
		t.Dims = []int64{1}
	}
	return t
}

// repositoryEntry is one version of a model in the repository index.
type repositoryEntry struct {
	Name    string `json:"name"`
	Version string `json:"version,omitempty"`
	State   string `json:"state"`
	Reason  string `json:"reason,omitempty"`
}

// repositoryIndex lists every loaded version. Unless ready is set, it also lists the models that have no version yet.
func (e *adapter) repositoryIndex(ctx context.Context, ready bool) []repositoryEntry {
	all := []repositoryEntry{}
	for _, name := range e.s.Models(ctx) {
		d, err := e.s.Describe(ctx, name, "")
		if err != nil {
			if !ready {
				all = append(all, repositoryEntry{Name: name, State: "UNAVAILABLE", Reason: "no version is published yet"})
			}
			continue
		}
		for _, v := range d.Versions {
			all = append(all, repositoryEntry{Name: name, Version: strconv.FormatInt(v, 10), State: "READY"})
		}
	}
	return all
}
