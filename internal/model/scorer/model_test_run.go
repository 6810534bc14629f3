package scorer

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	proc "github.com/tidemill/tidemill/internal/system/process"
)

// trialTimeout is how long the trial run of a graph in a child process may take. Loading the TensorFlow library alone
// takes a second.
const trialTimeout = 2 * time.Minute

// maxChildOutput limits the bytes of a child's output that are kept.
const maxChildOutput = 64 << 10

// testRunRequest is the header of the input to a child process that tries out a graph or model file. The file follows it.
type testRunRequest struct {
	Spec   *tidemill.Spec `json:"spec"`   // the job's spec; nil if the file is a model from another library
	Schema []byte         `json:"schema"` // the topic's schema, as an Arrow IPC stream without batches
}

// testRunResult is the outcome that a child process reports after trying out a graph or model file.
type testRunResult struct {
	Done   bool   `json:"done"` // true if the trial ran to completion
	What   string `json:"what,omitempty"`
	Remedy string `json:"remedy,omitempty"`
}

// TryGraph tests a job's graph in a child process. The child is program with args, and must call ServeModelTestRun. If the
// graph is rejected, fails or crashes the child, the error is tidemill.ErrInvalid. If the child cannot be started or
// times out, the error is tidemill.ErrUnavailable.
func TryGraph(ctx context.Context, program string, args []string, spec *tidemill.Spec, schema, graph []byte) error {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	head, err := json.Marshal(testRunRequest{spec, schema})
	if err != nil {
		return err
	}
	cmd := proc.Command(program, args...)
	cmd.Stdin = io.MultiReader(bytes.NewReader(binary.LittleEndian.AppendUint32(nil, uint32(len(head)))), bytes.NewReader(head), bytes.NewReader(graph))
	cmd.Env = childEnvironment()
	out, problems := &cappedChildOutput{}, &crashOutput{}
	cmd.Stdout, cmd.Stderr = out, problems
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("try the graph: start a process for it: %w: %w", err, tidemill.ErrUnavailable)
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	failed := cmd.Wait()
	if !stop() {
		return fmt.Errorf("try the graph: no answer in %v: %w", trialTimeout, tidemill.ErrUnavailable)
	}
	var a testRunResult
	if err := json.Unmarshal(out.Bytes(), &a); err == nil && a.Done {
		if a.What == "" {
			return nil
		}
		return &tidemill.InputError{What: a.What, Remedy: a.Remedy}
	}
	if spec == nil {
		return tidemill.Invalid("the model file ended the process that tried it (%v): %s", "export it again, or a smaller model", failed, problems.reason())
	}
	return tidemill.Invalid("the graph ended the process that tried it (%v): %s", "export the model again; if that does not help, remove the layer that the message names",
		failed, problems.reason())
}

// cappedChildOutput keeps the first maxChildOutput bytes written to it.
type cappedChildOutput struct{ bytes.Buffer }

func (w *cappedChildOutput) Write(p []byte) (int, error) {
	w.Buffer.Write(p[:min(len(p), max(0, maxChildOutput-w.Len()))])
	return len(p), nil
}

// ServeModelTestRun runs in a trial child. It reads one request from in, runs the trial, and writes the result to out.
func ServeModelTestRun(in io.Reader, out io.Writer) error {
	a := testRunResult{Done: true}
	if err := try(in); err != nil {
		a.What = err.Error()
		if input, ok := errors.AsType[*tidemill.InputError](err); ok {
			a.What, a.Remedy = input.What, input.Remedy
		}
	}
	return json.NewEncoder(out).Encode(a)
}

func try(in io.Reader) error {
	var size [4]byte
	if _, err := io.ReadFull(in, size[:]); err != nil {
		return fmt.Errorf("the trial request is missing: %w", tidemill.ErrInvalid)
	}
	n := int64(binary.LittleEndian.Uint32(size[:]))
	if n > 64<<20 {
		return tidemill.Invalid("the trial request of %d bytes is too large", "", n)
	}
	head, err := io.ReadAll(io.LimitReader(in, n))
	if err != nil {
		return err
	}
	var q testRunRequest
	if err := json.Unmarshal(head, &q); err != nil {
		return fmt.Errorf("the trial request is malformed: %v: %w", err, tidemill.ErrInvalid)
	}
	graph, err := io.ReadAll(io.LimitReader(in, graphfile.MaxBytes+1))
	if err != nil {
		return err
	}
	if q.Spec == nil {
		return testRunForeignModel(graph)
	}
	schema, err := model.DecodeSchema(q.Schema)
	if err != nil {
		return err
	}
	m, err := model.CompileWithOptions(q.Spec, schema, engine.Options{Graph: graph})
	if err != nil {
		return err
	}
	st := m.Engine.NewStepper()
	for _, n := range []int{1, 2, max(7, m.Spec.Train.MinBatch)} { // made-up rows need not suit the model, so their results may be NaN
		in, look, p := syntheticBatch(m, n)
		calls := []func(){
			func() { st.Step(in, look, p) },
			func() { st.Evaluate(in, look, p) },
			func() { st.Predict(make([]float32, n*m.Engine.Outputs()), in, look, p) },
		}
		if m.Spec.Architecture.GraphLoss != nil {
			calls = append(calls, func() { st.(engine.GraphLossStepper).FitConstant(nil, in, look, p) })
		}
		for _, call := range calls {
			call()
			if st.Err() != nil {
				return st.Err()
			}
		}
	}
	return nil
}

// testRunForeignModel reads another library's model and predicts one row with it. The model may not accept the made-up values, so
// prediction errors are ignored. Only a file that cannot be read, or that crashes the process, is refused.
func testRunForeignModel(file []byte) error {
	m, err := foreign.Read(file)
	if err != nil {
		return err
	}
	in := make([]foreign.Values, len(m.Inputs))
	for i := range in {
		in[i] = foreign.Values{Numbers: []float64{0}, Texts: []string{""}}
	}
	_ = m.Predict(make([]float64, m.Outputs), in, 1)
	return nil
}

// syntheticBatch returns n synthetic examples and the job's initial parameters.
func syntheticBatch(m *model.Model, n int) (*engine.Inputs, []engine.Lookup, *engine.Params) {
	r := rand.New(rand.NewPCG(uint64(n), 1))
	shape := m.Plan.Shape()
	in := new(engine.Inputs)
	in.Reset(shape.Fields, shape.Width)
	in.N = n
	for range n {
		for range shape.Fields {
			in.IDs = append(in.IDs, r.Uint64())
			in.Offsets = append(in.Offsets, int32(len(in.IDs)))
		}
		for range shape.Width {
			in.Dense = append(in.Dense, 1+r.Float32())
		}
		in.Labels = append(in.Labels, float32(r.IntN(2)))
		for range m.Spec.MoreLabels {
			in.MoreLabels = append(in.MoreLabels, float32(r.IntN(2)))
		}
		in.Keys = append(in.Keys, r.Uint64())
	}
	look := engine.Lookups(nil, new(engine.Scratch), in, m.Engine)
	p := new(engine.Params)
	for t, l := range m.Layout.Tables[:len(look)] {
		rows := make([]float32, len(look[t].Unique)*l.Dim)
		for i, id := range look[t].Unique {
			l.Init.Fill(rows[i*l.Dim:(i+1)*l.Dim], m.Spec.Seed, tidemill.Hash(l.Name), id, 0)
		}
		p.Rows = append(p.Rows, rows)
	}
	for k, l := range m.Layout.Tensors {
		v := make([]float32, l.Len())
		m.Begin(k, 0, v)
		p.Dense = append(p.Dense, v)
	}
	return in, look, p
}
