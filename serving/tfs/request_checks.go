package tfs

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/serving"
)

// signature is the name of a version's only signature.
const signature = "serving_default"

// checkSignature returns an error unless name is empty or the version's only signature.
func checkSignature(name string) error {
	if name == "" || name == signature {
		return nil
	}
	// TensorFlow Serving uses the same status code.
	return &rpc.Error{Code: codes.FailedPrecondition, Message: "signature " + strconv.Quote(truncateForError(name)) + " (the one signature is called serving_default)"}
}

// versionNameForLabel converts a version label to a version name for package serving. A number is accepted too, because common
// load generators send it as a label.
func versionNameForLabel(label string) (string, error) {
	if label == "" {
		return "", tidemill.Invalid("an empty version label", "leave it out for the version that serves")
	}
	return label, nil
}

// classScores returns the scores of one row's classes, in the order of Description.Classes.
func classScores(a *serving.Answer, row int) []float32 {
	values := a.Values[row*a.Outputs : (row+1)*a.Outputs]
	if a.Outputs == 1 {
		return []float32{1 - values[0], values[0]}
	}
	return values
}

// checkMethodFitsModel rejects "classify" for a regression model, and "regress" for a model with more than two classes.
func checkMethodFitsModel(d *serving.Description, method string) error {
	switch {
	case method == "classify" && d.Classes == nil:
		return tidemill.Invalid("model %s predicts a number, not classes", "ask it to regress or predict", d.Model)
	case method == "regress" && d.Classes == nil && len(d.Output.Shape) > 1:
		return tidemill.Invalid("model %s predicts several numbers", "ask it to predict", d.Model)
	case method == "regress" && len(d.Classes) > 2:
		return tidemill.Invalid("model %s has %d classes and predicts no single number", "ask it to classify or predict", d.Model, len(d.Classes))
	}
	return nil
}

// soleInputName returns the name of the model's only input, for requests that do not name it. It fails if the model has
// several inputs.
func soleInputName(d *serving.Description) (string, error) {
	if len(d.Inputs) == 1 {
		return d.Inputs[0].Name, nil
	}
	names := make([]string, len(d.Inputs))
	for i, f := range d.Inputs {
		names[i] = f.Name
	}
	return "", tidemill.Invalid("the request has values without names, but model %s has %d inputs", fmt.Sprintf("name them: an object with %s", truncateForError(strings.Join(names, ", "))), d.Model, len(names))
}

// truncateForError truncates s for use in an error message.
func truncateForError(s string) string {
	if r := []rune(s); len(r) > 200 {
		return string(r[:200]) + "…"
	}
	return s
}
