package expr

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	trained "github.com/tidemill/tidemill/internal/compute/foreign"
)

// SCORE('model.txt') is the prediction for the row by a model that another library trained: the log-odds of a class, or
// a number. The model's inputs are the topic's columns with the same names, or the arguments that follow the file name.
//
// A model that reads a column which only the job has was trained on the job's table of features. In that table a computed column
// replaces the topic's column of the same name, so it does for such a model.
//
// # Scores are expressions
//
// SCORE('model.txt') is an expression, so every role computes the same value.
//
// Rejected:
//   - A separate engine for such models. They could not be corrected online, and judge, registry and serving would need a new kind of
//     model.
//   - Computing scores in the producer. Requests would have to supply them too.
//
// Limits. Pipes and graph jobs cannot use SCORE. An ONNX network's scores differ in the last digit between CPUs with and without AVX2.

// modelFiles holds the model files and settings that SCORE can use.
type modelFiles struct {
	sums   map[string]string // SHA-256 of each file, keyed by file name
	except []string          // columns that are never matched to inputs by position: label, weight and time
	label  []string          // the label's positive values
	former bool              // true to interpret model files as earlier releases did, for jobs and imports that they created
	facts  tidemill.ImportSpec
	job    *tidemill.Spec // the job whose windowed aggregates and computed columns a model may read
	// columns returns the result of ColumnsForModelFiles for the job.
	columns func() []tidemill.MemorySpec
	// set while an import is checked; SCORE then describes each input here, and errors refer to the import command's
	// flags
	joins  *[]Join
	sample arrow.RecordBatch // sample of the topic's rows, set by InferCategoricalColumns; otherwise nil
}

func modelFilesOf(s *tidemill.Spec) *modelFiles {
	f := &modelFiles{job: s, sums: s.Files, except: []string{s.Label.Column, s.Weight, s.Time.Column}, label: s.Label.Positive, former: s.Former.LooseModelFiles}
	f.columns = sync.OnceValue(func() []tidemill.MemorySpec { return ColumnsForModelFiles(s) })
	if s.Import != nil {
		f.former, f.facts = false, *s.Import
	}
	return f
}

// LoadedModelFile returns the model in a file as the job s reads it, or nil if the file is not loaded in this process.
func LoadedModelFile(s *tidemill.Spec, file string) *trained.Model {
	return modelFilesOf(s).model(file)
}

func (f *modelFiles) model(name string) *trained.Model {
	m := trained.CachedModel(f.sums[name])
	if m != nil && f.former {
		return m.AsReadByOldReleases()
	}
	return m
}

// importOrScoreAdvice chooses between two wordings of a remedy: the one for the import command while an import is being checked, and
// otherwise the one for SCORE.
func (f *modelFiles) importOrScoreAdvice(ofScore, ofImport string) string {
	if f.joins != nil {
		return ofImport
	}
	return ofScore
}

// ReferencedModelFiles returns the names of the model files that the expressions of s use.
func ReferencedModelFiles(s *tidemill.Spec) []string {
	var names []string
	seen := map[string]bool{}
	for i := range s.Columns {
		if s.Columns[i].Expr == "" {
			continue
		}
		n, err := Parse(s.Columns[i].Expr, s.Stream.Topic)
		if err != nil {
			continue // skip an invalid expression; the check of the spec reports its error
		}
		n.Walk(func(n *Node) {
			if n.Op == OpCall && n.Name == "SCORE" && n.Args[0].Op == OpText && !seen[n.Args[0].Name] {
				seen[n.Args[0].Name] = true
				names = append(names, n.Args[0].Name)
			}
		})
	}
	return names
}

// FileHashesByColumn returns the SHA-256 of the model files that each column of s uses, keyed by column name.
func FileHashesByColumn(s *tidemill.Spec) map[string][]string {
	out := map[string][]string{}
	for i := range s.Columns {
		one := *s
		one.Columns = s.Columns[i : i+1]
		for _, name := range ReferencedModelFiles(&one) {
			out[s.Columns[i].Name] = append(out[s.Columns[i].Name], s.Files[name])
		}
	}
	return out
}

// FormatScoreCall returns the SCORE expression for a file, an optional class, and the named input columns.
func FormatScoreCall(file, class string, columns []string) string {
	n := &Node{Op: OpCall, Name: "SCORE", Args: []*Node{{Op: OpText, Name: file}}}
	if class != "" {
		n.Args = append(n.Args, &Node{Op: OpText, Name: class})
	}
	for _, c := range columns {
		n.Args = append(n.Args, &Node{Op: OpColumn, Name: c})
	}
	return n.String()
}

// CanonicalForm returns a canonical form of n for comparing it with an earlier spec. It omits the file name of a SCORE,
// because a score keeps its meaning when the file is replaced.
func (n *Node) CanonicalForm() string {
	if n.Op != OpCall || n.Name != "SCORE" {
		return n.String()
	}
	c := *n
	c.Args = append([]*Node{{Op: OpText}}, n.Args[1:]...)
	return c.String()
}

const scoreForm = "write SCORE('model.txt') in a column of its own"

// compileScore compiles a call of SCORE: the model's inputs and its prediction.
func (b *programBuilder) compileScore(n *Node) typedRegister {
	file := n.Args[0]
	switch {
	case file.Op != OpText:
		fail(file.At, scoreForm, "SCORE takes the name of a model's file, in single quotes")
	case b.files == nil:
		fail(n.At, scoreForm, "SCORE is not allowed here")
	case b.files.sums[file.Name] == "":
		fail(file.At, "submit with a client that supports SCORE", "the file %s was not submitted with the job", QuoteText(truncateForMessage(file.Name)))
	}
	m := b.files.model(file.Name)
	if m == nil {
		fail(file.At, "", "the file %s has not been loaded", QuoteText(truncateForMessage(file.Name)))
	}
	if m.Unsupported != nil {
		fail(file.At, "export the model without it", "%v", m.Unsupported)
	}
	args, class := n.Args[1:], ""
	if len(args) > 0 && args[0].Op == OpText {
		class, args = args[0].Name, args[1:]
	}
	var values []typedRegister
	if len(args) > 0 {
		// The call may list only the inputs that earlier releases knew. No tree reads the trailing inputs that it
		// omits.
		if f := m.AsReadByOldReleases(); f != nil && len(args) < len(m.Inputs) && len(args) == len(f.Inputs) {
			m = f
		}
		if len(args) != len(m.Inputs) {
			fail(args[0].At, "name its columns in their order: "+formatInputNames(m), "the model reads %d columns, not %d", len(m.Inputs), len(args))
		}
		values = b.compileModelInputs(args)
	} else {
		values = b.findInputColumns(n, m)
	}
	if settled, err := m.MatchCategoriesToInputs(func(i int, categories []string) trained.Fit { return b.files.checkCategorical(values[i], categories) }); err == nil {
		m = settled
	} else {
		fail(n.At, b.files.importOrScoreAdvice("train on unordered categories only", "name them with --categorical"), "%v", err)
	}
	take := make([]func(e *Evaluator, to *trained.Values), len(values))
	for i, v := range values {
		in := &m.Inputs[i]
		if named := len(args) > 0 && b.files.joins == nil; in.Uncoded && (!b.files.facts.Codes && !named || v.typ == VarChar) {
			fail(n.At, "train with XGBoost 3.1 or later; if the column holds the codes 0, 1, 2 … themselves, "+b.files.importOrScoreAdvice("name the columns after the file", "add --codes"),
				"%s was a category in training, and the file does not store its values", v.n)
		}
		take[i] = b.modelInputConverter(in, v)
		if b.files.joins != nil {
			take[i] = b.files.describeInput(in, v, take[i])
		}
	}
	place := b.scoreOutputIndex(n, m, class)
	b.p.slow = true
	spare := sync.Pool{New: func() any { v := make([]trained.Values, len(take)); return &v }}
	return b.addInstruction(n, Double, func(to int) instruction {
		return func(e *Evaluator) {
			in := spare.Get().(*[]trained.Values)
			defer spare.Put(in)
			for i, t := range take {
				t(e, &(*in)[i])
			}
			z := &e.regs[to]
			null, out := resize(&z.null, e.n), resize(&z.nums, e.n)
			clear(null)
			// the model file was validated, so an error here does not come from any single row
			if err := m.RawScores(out, *in, e.n, place); err != nil {
				for i := range out {
					out[i] = math.NaN()
				}
			}
			nullNonFinite(out, null)
		}
	})
}

func formatInputNames(m *trained.Model) string {
	var names []string
	for i, in := range m.Inputs {
		names = append(names, in.Name)
		if in.Name == "" {
			names[i] = fmt.Sprint("number ", i+1)
		}
	}
	return formatNameList(names)
}

// findInputColumns finds the columns for a model's inputs by name. If the file has no names, it uses all numeric columns of the
// topic, provided that their number matches.
func (b *programBuilder) findInputColumns(n *Node, m *trained.Model) []typedRegister {
	var numbers []string
	offered := b.offeredColumns()
	fields := slices.DeleteFunc(slices.Concat(offered...), func(name string) bool { return slices.Contains(b.files.except, name) })
	for _, f := range schemaWithoutAggregates(b.files.job, b.schema).Fields() {
		if slices.Contains(b.files.except, f.Name) {
			continue
		}
		if typ, ok := TypeOf(f.Type); ok && typ.isNumeric() {
			numbers = append(numbers, f.Name)
		}
	}
	named := func(in trained.Input) bool { return in.Name != "" }
	madeUp := m.Numbered && slices.ContainsFunc(m.Inputs, func(in trained.Input) bool { return matchColumnName(offered, in.Name) == "" })
	if madeUp || !slices.ContainsFunc(m.Inputs, named) || len(m.Inputs) == 1 && matchColumnName(offered, m.Inputs[0].Name) == "" {
		if len(numbers) != len(m.Inputs) {
			fail(n.At, b.files.importOrScoreAdvice(fmt.Sprintf("name them in their order: SCORE(%s, %s, …)", n.Args[0], QuoteIdentifier(columnNameForHint(numbers))), "name them in their order with --columns"),
				"the file names no columns, and reads %d numbers where the topic has %d: %s", len(m.Inputs), len(numbers), formatNameList(numbers))
		}
		return b.compileColumns(n, numbers)
	}
	var names, missing []string
	for _, in := range m.Inputs {
		name := matchColumnName(offered, in.Name)
		if name == "" {
			missing = append(missing, in.Name)
		}
		names = append(names, name)
	}
	if len(missing) > 0 {
		remedy := "name its columns in their order " + b.files.importOrScoreAdvice("after the file", "with --columns")
		if near := tidemill.Nearest(missing[0], fields); near != "" {
			remedy = fmt.Sprintf("%s may be %s: %s", missing[0], near, remedy)
		}
		fail(n.At, remedy, "the model reads columns that the topic lacks: %s; the topic has %s", formatNameList(missing), formatNameList(fields))
	}
	return b.compileColumns(n, names)
}

// formatNameList formats up to 50 names for a message.
func formatNameList(names []string) string {
	const most = 50
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

func columnNameForHint(names []string) string {
	if len(names) == 0 {
		return "amount"
	}
	return names[0]
}

// scoreOutputIndex returns the index of the model output that SCORE returns.
func (b *programBuilder) scoreOutputIndex(n *Node, m *trained.Model, class string) int {
	names := m.Classes
	if len(names) == 0 { // the file has no class names, so use their numbers
		for i := range max(m.Outputs, 2) {
			names = append(names, strconv.Itoa(i))
		}
	}
	if class != "" {
		at := slices.Index(names, class)
		if at < 0 || m.Predicts == trained.Number && at >= m.Outputs {
			fail(n.Args[1].At, "it has "+formatNameList(names), "the model has no class %s", QuoteText(truncateForMessage(class)))
		}
		return at
	}
	switch {
	case m.Predicts == trained.Binary: // score the label's positive class, which may come first because libraries sort classes by name
		if slices.Contains(b.files.label, names[0]) && !slices.Contains(b.files.label, names[1]) {
			return 0
		}
		return 1
	case m.Outputs == 1:
		return 0
	}
	fail(n.At, fmt.Sprintf("choose one: SCORE(%s, %s)", n.Args[0], QuoteText(names[len(names)-1])), "the model has %d outputs: %s", m.Outputs, formatNameList(names))
	return 0
}

// modelInputConverter returns a function that converts v, according to its type, for one input of a model.
func (b *programBuilder) modelInputConverter(in *trained.Input, v typedRegister) func(e *Evaluator, to *trained.Values) {
	if len(in.Encoded) > 0 && !in.Text && v.typ == VarChar {
		return textToNumberConverter(in.Encoded, v)
	}
	if in.Text {
		respell := textCategoryNormalizer(in.Encoded, v)
		if v.typ != VarChar {
			v = b.compileCast(v.n, v, VarChar)
		}
		return func(e *Evaluator, to *trained.Values) {
			from := &e.regs[v.reg]
			for r, s := range from.texts[:e.n] {
				resize(&to.Texts, e.n)[r] = s
				if from.null[r] != 0 {
					to.Texts[r] = ""
				}
			}
			respell(e, to)
		}
	}
	if len(in.Categories) > 0 {
		return categoryIndexWriter(in.Categories, v, b.files.former)
	}
	switch v.typ {
	case VarChar:
		fail(v.n.At, b.files.importOrScoreAdvice(fmt.Sprintf("write CAST(%s AS DOUBLE) after the file name if the text is a number", v.n), "train it on the topic's own values, or import a pipeline with the encoder"), "the model needs a number for %s, which is text", v.n)
	case Timestamp:
		fail(v.n.At, b.files.importOrScoreAdvice(fmt.Sprintf("write EXTRACT(EPOCH FROM %s) after the file", v.n), "add the number to the topic as a column"), "the model needs a number for %s, which is a time", v.n)
	case Null:
		fail(v.n.At, "name a column", "the model needs a number for %s", v.n)
	case Double:
	default:
		v = b.compileCast(v.n, v, Double)
	}
	mark := b.files.facts.Missing
	return func(e *Evaluator, to *trained.Values) {
		from := &e.regs[v.reg]
		out := resize(&to.Numbers, e.n)
		copy(out, from.nums)
		for r, null := range from.null[:e.n] {
			if null != 0 || mark != nil && float32(out[r]) == float32(*mark) {
				out[r] = math.NaN()
			}
		}
	}
}
