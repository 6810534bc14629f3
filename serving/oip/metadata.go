package oip

import (
	"context"
	"strconv"

	"github.com/tidemill/tidemill/serving"
)

// serverMetadata and modelMetadata are used for both gRPC and HTTP. The struct tags define the JSON form.
type serverMetadata struct {
	Name       string   `json:"name"`
	Version    string   `json:"version"`
	Extensions []string `json:"extensions"`
}

type modelMetadata struct {
	Name     string           `json:"name"`
	Versions []string         `json:"versions"`
	Platform string           `json:"platform"`
	Inputs   []tensorMetadata `json:"inputs"`
	Outputs  []tensorMetadata `json:"outputs"`
	Optional []tensorMetadata `json:"optional_inputs,omitempty"`
	Made     []tensorMetadata `json:"optional_outputs,omitempty"`
	// Parameters holds the version's creation time and watermark, as in an inference response.
	Parameters map[string]int64 `json:"parameters,omitempty"`
}

type tensorMetadata struct {
	Name     string  `json:"name"`
	Datatype string  `json:"datatype"`
	Shape    []int64 `json:"shape"`
	// Parameters gives the unit of a time input or of a log's column, whether an input is joined, or the class names of a multiclass prediction.
	Parameters map[string]string `json:"parameters,omitempty"`
}

func (e *adapter) serverMetadata() serverMetadata {
	return serverMetadata{Name: "tidemill", Version: e.s.Version(), Extensions: []string{"binary_tensor_data", "classification", "model_configuration", "statistics", "model_repository(index)", "contributions"}}
}

// modelMetadata describes one version of a model, and names the versions that are loaded.
func (e *adapter) modelMetadata(ctx context.Context, name, version string) (*modelMetadata, error) {
	d, err := e.s.Consult(ctx, name, version)
	if err != nil {
		return nil, err
	}
	meta := &modelMetadata{Name: d.Model, Platform: "tidemill_" + d.Kind}
	if d.Version == 0 {
		meta.Platform = "tidemill_constant"
	}
	for _, n := range d.Versions {
		meta.Versions = append(meta.Versions, strconv.FormatInt(n, 10))
	}
	for _, f := range d.Listed() {
		meta.Inputs = append(meta.Inputs, tensorMetadataOf(f))
	}
	for _, f := range d.Optional {
		meta.Optional = append(meta.Optional, tensorMetadataOf(f))
	}
	meta.Outputs = []tensorMetadata{tensorMetadataOf(d.Output)}
	if len(d.Output.Shape) > 1 {
		meta.Outputs[0].Parameters = map[string]string{paramClassNames: namesAsJSONArray(d.Classes)}
	}
	for _, f := range d.Further {
		meta.Outputs = append(meta.Outputs, tensorMetadataOf(f))
	}
	for _, f := range d.Made {
		meta.Made = append(meta.Made, tensorMetadataOf(f))
	}
	meta.Parameters = map[string]int64{paramMaxRows: int64(d.MaxRows)}
	addFreshnessParameters(meta.Parameters, d.Created, d.Watermark)
	if d.Logged {
		meta.Parameters[paramLogged] = 1
	}
	if d.Held {
		meta.Parameters[paramVersion] = d.Version
	}
	return meta, nil
}

func tensorMetadataOf(f serving.Field) tensorMetadata {
	t := tensorMetadata{Name: f.Name, Datatype: f.Datatype, Shape: f.Shape, Parameters: map[string]string{}}
	if f.Unit != "" {
		t.Parameters[paramUnit] = f.Unit
	}
	if f.LogUnit != "" {
		t.Parameters[paramLogUnit] = f.LogUnit
	}
	if f.Joined {
		t.Parameters["joined"] = "true"
	}
	return t
}
