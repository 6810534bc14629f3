package tfs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"gocloud.dev/blob/memblob"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// readInputs returns the inputs of a request, as its handler reads them. They stay valid.
func readInputs(data []byte, d *serving.Description, verb string) ([]serving.Input, error) {
	b, err := parseRequestBody(data, d)
	if err != nil {
		return nil, err
	}
	defer b.release() // so that the next request gets used buffers
	inputs, err := inputsForVerb(b, d, verb)
	inputs = slices.Clone(inputs)
	for i := range inputs {
		inputs[i].JSON = bytes.Clone(inputs[i].JSON)
	}
	return inputs, err
}

func inputsForVerb(b *restRequestBody, d *serving.Description, verb string) ([]serving.Input, error) {
	if verb != "predict" {
		return b.exampleInputs(anything)
	}
	inputs, _, err := b.predictInputs(d)
	return inputs, err
}

// describeModels returns the description of a served model, which accepts other spellings of its columns, and variants of it.
func describeModels(tb testing.TB) []*serving.Description {
	store := memblob.OpenBucket(nil)
	defer store.Close()
	if err := snapshot.WriteVersion(tb.Context(), store, predicttest.RandomVersionFiles(tb, "m", 3)); err != nil {
		tb.Fatal(err)
	}
	s, unload, err := serving.NewStandalone(tb.Context(), serving.Config{Store: store}, "m", 3)
	if err != nil {
		tb.Fatal(err)
	}
	defer unload()
	plain, err := s.Consult(tb.Context(), "m", "")
	if err != nil {
		tb.Fatal(err)
	}
	plain.MaxRows = 4
	forecast, single, wide := *plain, *plain, *plain
	forecast.Forecast = true
	single.Inputs = plain.Inputs[:1]
	wide.Optional = []serving.Field{{Name: "tags", Shape: []int64{-1, -1}}, {Name: "user.plan", Shape: []int64{-1}}, {Name: "b64", Shape: []int64{-1}}}
	return []*serving.Description{plain, &forecast, &single, &wide}
}

// compareWithReference fails unless both parsers return the same inputs or the same error. It reports whether they accept the body.
func compareWithReference(t rapid.TB, body []byte, d *serving.Description, verb string) bool {
	got, err := readInputs(body, d, verb)
	want, wantErr := referenceInputs(body, d, verb)
	if fmt.Sprint(err) != fmt.Sprint(wantErr) {
		t.Fatalf("%s %s: the error is %v, want %v", verb, body, err, wantErr)
	}
	for i := range got {
		got[i].Member, got[i].Omitted = 0, false // TestEventsAreRequests in package serving compares their effect with a topic
	}
	if len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
		t.Fatalf("%s %s: the inputs are %+v, want %+v", verb, body, got, want)
	}
	return err == nil
}

func drawObject(t *rapid.T, depth int) string {
	names := []string{"price", "count", "city", "flag", "tags", "user", "plan", "user.plan", "PRICE", `c\u0069ty`, "b64", "y", "Y", "other", ""}
	var members []string
	for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom(names), 0, 5, rapid.ID).Draw(t, "names") {
		members = append(members, `"`+name+`": `+drawValue(t, depth+1))
	}
	return "{" + strings.Join(members, ", ") + "}"
}

func drawValue(t *rapid.T, depth int) string {
	values := []string{"1", "-2.5e3", `"a"`, "null", "true", `""`, `"é\n"`, "NaN", "[1]", "[ 2 ]", "[]", `["a","b"]`, `{"b64":"YQ=="}`, `{"b64":1}`, `{"plan":3}`, `[[1]]`, `[{"a":1},{}]`}
	if at := rapid.IntRange(0, len(values)).Draw(t, "value"); at < len(values) || depth > 2 {
		return values[at%len(values)]
	}
	return drawObject(t, depth)
}

func drawBody(t *rapid.T, key string) []byte {
	var rows []string
	for range rapid.SampledFrom([]int{1, 2, 2, 3, 3, 4, 0, 5}).Draw(t, "rows") {
		switch kind := rapid.IntRange(0, 15).Draw(t, "kind"); {
		case kind == 15:
			rows = append(rows, drawValue(t, 0))
		case kind > 8 && len(rows) > 0:
			rows = append(rows, rows[len(rows)-1])
		default:
			rows = append(rows, drawObject(t, 0))
		}
	}
	context := ""
	if rapid.Bool().Draw(t, "context") {
		context = `, "context": ` + drawObject(t, 0)
	}
	body := fmt.Appendf(nil, `{%q: [%s]%s}`, key, strings.Join(rows, ","), context)
	if rapid.IntRange(0, 5).Draw(t, "damaged") == 5 {
		body[rapid.IntRange(0, len(body)-1).Draw(t, "at")] = rapid.SampledFrom([]byte("{}[],:\" 0\xff")).Draw(t, "byte")
	}
	return body
}

// Reading rows in one pass gives the inputs and the errors of the reference.
func TestRowsMatchReference(t *testing.T) {
	models, accepted, all := describeModels(t), 0, 0
	rapid.Check(t, func(t *rapid.T) {
		for range 10 {
			d := models[rapid.IntRange(0, len(models)-1).Draw(t, "model")]
			if compareWithReference(t, drawBody(t, "instances"), d, "predict") {
				accepted++
			}
			if compareWithReference(t, drawBody(t, "examples"), d, "classify") {
				accepted++
			}
			all += 2
		}
	})
	if accepted < all/10 {
		t.Errorf("only %d of %d bodies are valid", accepted, all)
	}
}

func FuzzRowsMatchReference(f *testing.F) {
	models := describeModels(f)
	f.Add([]byte(`{"instances":[{"price":1,"city":"a"},{"PRICE":[2],"user":{"plan":1},"user.plan":2,"tags":[1]}]}`))
	f.Add([]byte(`{"instances":[{"b64":"YQ=="},null,{"b64":1,"city":{"b64":"YQ=="}}]}`))
	f.Add([]byte(`{"examples":[{"count":1,"other":{}},{"other":1}],"context":{"flag":true}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		skip := false
		r := jsonread.New(body)
		_ = r.Object(func(key string) error {
			skip = skip || key == "inputs" || key == "signature_name" || key == "stale" // the reference ignores these
			_, err := r.Skip()
			return err
		})
		for _, d := range models {
			if !skip {
				compareWithReference(t, body, d, "predict")
				compareWithReference(t, body, d, "classify")
			}
		}
	})
}

// Predictions are written as encoding/json writes them.
func TestAppendNumber(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x := rapid.Float64Range(-1, 1).Draw(t, "mantissa") * math.Pow10(rapid.IntRange(-9, 23).Draw(t, "exponent"))
		want, _ := json.Marshal([]any{x, float32(x)})
		if got := fmt.Appendf(nil, "[%s,%s]", appendNumber(nil, x), appendNumber(nil, float32(x))); !bytes.Equal(got, want) {
			t.Fatalf("%s, want %s", got, want)
		}
	})
}

// wideRequest returns a model with 13 counts and 26 categories, and the body of a request to it.
func wideRequest(rows int) (*serving.Description, []byte) {
	d := &serving.Description{MaxRows: 1024}
	var members []string
	for i := range 39 {
		name, value := fmt.Sprint("i", i), fmt.Sprint(7*i)
		if i >= 13 {
			name, value = fmt.Sprint("c", i), `"x1234567"`
		}
		d.Inputs = append(d.Inputs, serving.Field{Name: name, Shape: []int64{-1}})
		members = append(members, `"`+name+`": `+value)
	}
	row := "{" + strings.Join(members, ", ") + "}"
	return d, []byte(`{"instances": [` + strings.Repeat(row+", ", rows-1) + row + "]}")
}

func readAndRelease(tb testing.TB, body []byte, d *serving.Description) {
	b, err := parseRequestBody(body, d)
	if err != nil {
		tb.Fatal(err)
	}
	defer b.release()
	if _, _, err := b.predictInputs(d); err != nil {
		tb.Fatal(err)
	}
}

// The number of allocations does not grow with the number of rows or columns.
func TestRowsAllocateLittle(t *testing.T) {
	d, body := wideRequest(100)
	allocations := testing.AllocsPerRun(10, func() { readAndRelease(t, body, d) })
	if allocations > 20 {
		t.Errorf("%v allocations for 3,900 values", allocations)
	}
}

func BenchmarkReadRows(b *testing.B) {
	for _, rows := range []int{1, 100} {
		d, body := wideRequest(rows)
		b.Run(fmt.Sprint("rows=", rows), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				readAndRelease(b, body, d)
			}
		})
	}
}
