package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// An OutputRequest asks a model for named outputs, over HTTP in the Open Inference Protocol.
type OutputRequest struct {
	Addr, Model string
	Token       string           // bearer token; "" for none
	Columns     map[string][]any // the inputs; a value is text or nil
	Outputs     []string
}

// Send returns the values of each output, with nil for a missing one. The error of a refused request begins with its status code.
func (r *OutputRequest) Send(ctx context.Context) (map[string][]any, error) {
	type tensor struct {
		Name     string `json:"name"`
		Datatype string `json:"datatype,omitempty"`
		Shape    []int  `json:"shape,omitempty"`
		Data     []any  `json:"data,omitempty"`
	}
	var request, answer struct {
		Inputs  []tensor `json:"inputs"`
		Outputs []tensor `json:"outputs"`
		Error   string   `json:"error,omitempty"`
	}
	for name, values := range r.Columns {
		request.Inputs = append(request.Inputs, tensor{Name: name, Datatype: "BYTES", Shape: []int{len(values)}, Data: values})
	}
	for _, name := range r.Outputs {
		request.Outputs = append(request.Outputs, tensor{Name: name})
	}
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+r.Addr+"/v2/models/"+r.Model+"/infer", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if r.Token != "" {
		req.Header.Set("Authorization", "Bearer "+r.Token)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return nil, fmt.Errorf("%d %w", resp.StatusCode, err)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%d %s", resp.StatusCode, answer.Error)
	}
	values := map[string][]any{}
	for _, o := range answer.Outputs {
		values[o.Name] = o.Data
	}
	return values, nil
}
