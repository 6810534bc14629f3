package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/demo"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/tableload"
	"github.com/tidemill/tidemill/internal/windowed"
)

// reign is from which row on a version answered, which had learned the rows before cut.
type reign struct {
	version   int64
	cut, from int64
}

// served is what clients would have got for each row at its time.
type served struct {
	loss     float64 // the constant of the whole table until a version serves, then the predictions of that one
	newest   float64 // the same, if every version had served from its cut on
	p50, p90 *int64  // rows between a row and the version that knew it; nil: too many were never known
}

// whatWasServed scores the versions that learn has made. One that was published serves from behind the rows that it was judged on.
func (l *learning) whatWasServed(ctx context.Context, table *tableload.Table, label *tidemill.LabelSpec) (*served, error) {
	published, all, err := reignsOf(ctx, l.binary, l.dir, l.said.Model)
	if err != nil {
		return nil, err
	}
	s, end, err := l.scale(table, label)
	if err != nil {
		return nil, err
	}
	defer end()
	if len(published) > 0 {
		s.newest = published[len(published)-1].version
	}
	if len(all) > 0 {
		if err := s.remember(ctx, all[len(all)-1].version); err != nil {
			return nil, err
		}
	}
	out := &served{}
	if out.loss, err = s.pass(ctx, table, published); err != nil {
		return nil, err
	}
	if out.newest, err = s.pass(ctx, table, all); err != nil {
		return nil, err
	}
	var behind demo.Behind
	for _, r := range published {
		behind.Note(r.cut, min(r.from, table.Rows()))
	}
	out.p50, out.p90 = behind.Quantile(0.5, table.Rows()), behind.Quantile(0.9, table.Rows())
	return out, nil
}

// scale returns what asks the process about the rows of a table, and what ends that.
func (l *learning) scale(table *tableload.Table, label *tidemill.LabelSpec) (*scale, func(), error) {
	if (label.Type == tidemill.Regression) != (len(l.said.Classes) == 0) {
		return nil, nil, fmt.Errorf("the whole table's task is %s, but learn chose another", label.Type)
	}
	info, err := node.ReadInfo(l.dir)
	if err != nil {
		return nil, nil, err
	}
	conn, err := rpc.Dial(info.GRPC, rpc.ClientConfig{Protocols: node.DefaultProtocols()})
	if err != nil {
		return nil, nil, err
	}
	store, err := fileblob.Open(filepath.Join(l.dir, "store"), fileblob.Options{ReadOnly: true})
	if err != nil {
		conn.Close()
		return nil, nil, err
	}
	s := &scale{client: oipclient.New(conn), store: store, model: l.said.Model, label: label, classes: l.said.Classes, constant: table.Constant(label), former: map[int64]*predict.Scorer{}}
	return s, func() { store.Close(); conn.Close() }, nil
}

// pass returns the mean loss of a table's rows, each answered by the version that reigns.
func (s *scale) pass(ctx context.Context, table *tableload.Table, reigns []reign) (float64, error) {
	s.row, s.sum, s.n = 0, 0, 0
	if s.memory != nil {
		s.pages = s.memory.Pages(1 << 24)
	}
	err := table.Each(ctx, 0, nil, func(rec arrow.RecordBatch) error {
		if s.memory != nil {
			if bad := s.memory.Check(rec); len(bad) > 0 {
				return fmt.Errorf("row %d: %s", s.row+int64(bad[0].Row), bad[0].Reason)
			}
			with, err := s.memory.Batch(s.pages, rec)
			if err != nil {
				return err
			}
			defer with.Release()
			rec = with
		}
		for done := int64(0); done < rec.NumRows(); {
			at := s.row + done
			end, version := s.row+rec.NumRows(), int64(0)
			for _, r := range reigns {
				if r.from > at {
					end = min(end, r.from)
					break
				}
				version = r.version
			}
			if end = min(end, at+256); at < s.first {
				end = min(end, s.first)
			}
			part := rec.NewSlice(done, end-s.row)
			var err error
			if at >= s.first {
				err = s.add(ctx, version, part)
			}
			part.Release()
			if err != nil {
				return err
			}
			done = end - s.row
		}
		s.row += rec.NumRows()
		return nil
	})
	return s.sum / max(1, s.n), err
}

// reignsOf lists which versions served, in order, and how all would have without a gate.
func reignsOf(ctx context.Context, binary, dir, model string) (published, all []reign, err error) {
	text, err := exec.CommandContext(ctx, binary, "versions", model, "--json", "--evidence", "--data-dir", dir).Output()
	if err != nil {
		return nil, nil, nil // none was made
	}
	for line := range bytes.Lines(text) {
		var v struct {
			Version  int64            `json:"version"`
			Decision string           `json:"decision"`
			Cut      []int64          `json:"cut"`
			Evidence []tidemill.Check `json:"evidence"`
		}
		if err := json.Unmarshal(line, &v); err != nil {
			return nil, nil, err
		}
		if len(v.Cut) != 1 {
			continue
		}
		r := reign{v.Version, v.Cut[0], v.Cut[0]}
		all = append(all, r)
		if v.Decision != tidemill.Published {
			continue
		}
		for _, c := range v.Evidence {
			switch c.Name {
			case "fresh_rows":
				r.from += int64(c.Values["rows"])
			case "line": // it was judged on rows after the first version's cut, whichever of the line's versions answered them
				r.from = max(r.from, all[0].cut+int64(c.Values["rows"]))
			}
		}
		if n := len(published); n > 0 {
			r.from = max(r.from, published[n-1].from)
		}
		published = append(published, r)
	}
	for _, list := range [][]reign{published, all} {
		slices.SortFunc(list, func(a, b reign) int { return int(a.version - b.version) })
	}
	return published, all, nil
}

// scale sums losses.
type scale struct {
	client   *oipclient.Client
	store    *blob.Bucket
	model    string
	newest   int64 // version that was published
	label    *tidemill.LabelSpec
	classes  []string  // of the model, which may have seen only a part of the table
	constant []float64 // prediction, by output

	row    int64 // of the table
	first  int64 // row from which losses count
	sum, n float64
	// Columns that remember are made here, of the rows before each: the node knows those after it too by now. Nil: there are none.
	memory *windowed.Plan
	pages  *windowed.Pages

	columns map[int64][]string        // by version
	former  map[int64]*predict.Scorer // versions that the node no longer has loaded
}

// remember finds out what the versions' columns remember.
func (s *scale) remember(ctx context.Context, version int64) error {
	files, err := snapshot.ReadVersion(ctx, s.store, s.model, version)
	if err != nil {
		return err
	}
	m, err := predict.Load(files)
	if err != nil {
		return err
	}
	defer m.Close()
	s.memory = m.Memory()
	return nil
}

// add adds the losses of rows that a version answered, or the constant (0).
func (s *scale) add(ctx context.Context, version int64, rows arrow.RecordBatch) error {
	labels := tableload.Numbers(s.label, rows)
	var answer []float64
	if version > 0 {
		var err error
		if answer, err = s.ask(ctx, version, rows); err != nil {
			return err
		}
		if len(labels) == 0 || len(answer)%len(labels) != 0 {
			return fmt.Errorf("%d predictions for %d rows: %w", len(answer), len(labels), tidemill.ErrCorrupt)
		}
	}
	outputs := len(answer) / max(1, len(labels))
	for i, y := range labels {
		if math.IsNaN(y) {
			continue
		}
		p := s.constant
		if version > 0 {
			p = inOrderOf(s.label, s.classes, answer[i*outputs:(i+1)*outputs])
		}
		s.sum, s.n = s.sum+demo.Loss(s.label.Type, y, p), s.n+1
	}
	return nil
}

// inOrderOf converts the prediction of a model with the given classes to the outputs that label has. A class that the model lacks gets 0.
func inOrderOf(label *tidemill.LabelSpec, classes []string, p []float64) []float64 {
	if label.Type == tidemill.Regression {
		return p
	}
	if len(p) == 1 { // the probability of the second class
		p = []float64{1 - p[0], p[0]}
	}
	wanted := label.Classes
	if label.Type != tidemill.Multiclass {
		wanted = label.Positive[:1]
	}
	out := make([]float64, len(wanted))
	for i, class := range wanted {
		if at := slices.Index(classes, class); at >= 0 && at < len(p) {
			out[i] = p[at]
		}
	}
	return out
}

// ask returns what a version says about rows: from the node that serves it, or as that node did, where it has let go of it since.
func (s *scale) ask(ctx context.Context, version int64, rows arrow.RecordBatch) ([]float64, error) {
	name := strconv.FormatInt(version, 10)
	for begun := time.Now(); s.columns[version] == nil && s.former[version] == nil; {
		in, err := s.client.Describe(ctx, s.model, name)
		switch {
		case err == nil:
			names := []string{}
			for _, i := range in.Wants {
				names = append(names, i.Name)
			}
			for _, i := range in.Fills { // the table's own times, and what its columns remember
				if rows.Schema().HasField(i.Name) {
					names = append(names, i.Name)
				}
			}
			if s.columns == nil {
				s.columns = map[int64][]string{}
			}
			s.columns[version] = names
		case version != s.newest:
			files, err := snapshot.ReadVersion(ctx, s.store, s.model, version)
			if err != nil {
				return nil, err
			}
			m, err := predict.Load(files)
			if err != nil {
				return nil, err
			}
			s.former[version] = m.NewScorer()
		case time.Since(begun) > 10*time.Second:
			return nil, err
		case !retry.Sleep(ctx, 50*time.Millisecond):
			return nil, ctx.Err()
		}
	}
	if f := s.former[version]; f != nil {
		values, err := f.Predict(nil, rows)
		return widened(values, f.Model().Spec().Label.Offset), err
	}
	answer, err := s.client.Predict(ctx, s.model, name, s.columns[version], rows)
	if answer.Wide != nil {
		return answer.Wide, err
	}
	return widened(answer.Predictions, 0), err
}

// widened returns predictions with the label's offset added, which float32 has too few digits for.
func widened(values []float32, offset float64) []float64 {
	out := make([]float64, len(values))
	for i, x := range values {
		out[i] = offset + float64(x)
	}
	return out
}
