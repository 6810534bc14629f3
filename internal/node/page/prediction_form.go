package page

import (
	"encoding/json"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/serving"
)

// PredictionForm describes the request with which a model is tried, and its answer.
type PredictionForm struct {
	Inputs []FormField `json:"inputs"`
	// Answer names the prediction, such as "Probability that fraud is 1".
	Answer string `json:"answer"`
	// IsProbability is set for a classifier. Classes lists the labels of its outputs, if it has several.
	IsProbability bool     `json:"is_probability,omitempty"`
	Classes       []string `json:"classes,omitempty"`
	// Interval names the outputs with the ends of an interval, and IntervalTitle says what that holds.
	Interval      []string `json:"interval,omitempty"`
	IntervalTitle string   `json:"interval_title,omitempty"`
}

// FormField is a field of a PredictionForm.
type FormField struct {
	Name        string          `json:"name"`
	Datatype    string          `json:"datatype"`
	List        bool            `json:"list,omitempty"`
	IsEventTime bool            `json:"is_event_time,omitempty"` // if it is left empty, the present takes its place
	Example     json.RawMessage `json:"example,omitempty"`
}

// newPredictionForm returns the form of a version, with the values of an example row, which may be nil.
func newPredictionForm(d *serving.Description, example map[string]json.RawMessage) *PredictionForm {
	form := &PredictionForm{Answer: d.Label.Column, IsProbability: len(d.Classes) > 0}
	for _, f := range slices.Concat(d.Inputs, slices.DeleteFunc(slices.Clone(d.Optional), func(f serving.Field) bool { return !f.IsEventTime })) {
		form.Inputs = append(form.Inputs, FormField{Name: f.Name, Datatype: f.Datatype, List: len(f.Shape) > 1, IsEventTime: f.IsEventTime, Example: example[f.Name]})
	}
	switch {
	case d.Label.Column == "":
		form.Answer, form.IsProbability = "Anomaly score", false
	case d.Label.Type == tidemill.Multiclass:
		form.Classes = d.Classes
	case form.IsProbability:
		form.Answer = "Probability that " + d.Label.Column + " is " + evalmetrics.Positive(d.Label)
	case d.HasQuantiles:
		form.Interval, _ = predict.QuantileOutputNames([]float64{0.1, 0.9}) // these levels are valid
		form.IntervalTitle = "80 % interval"
	}
	return form
}
