package autospec_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

// Column types are inferred correctly even if the values resemble another type.
func TestReadings(t *testing.T) {
	ids := make([]int64, 40)
	for i := range ids {
		ids[i] = 1_790_000_000_123_456_000 + int64(i) // these ids are as large as Unix times in nanoseconds
	}
	rise := 0
	text := rowsOf("user,at,stamp,c0,income,invoice,town,born,opens,y", 1000, func(i int, r *rand.Rand) []any {
		rise += 1 + r.IntN(400)
		return []any{
			ids[r.IntN(40)], fmt.Sprintf("%.3f", 1_780_000_000.25+float64(60*i)), fmt.Sprintf("%.3f", 1_780_000_000+1e6*r.Float64()), (i*617 + 5) % 1000, 15_000 + rise, 900 + 3*i,
			[]string{"New York", "San Jose", "Los Angeles", "El Paso"}[r.IntN(4)] + fmt.Sprintf(" %c", 'a'+rune(r.IntN(8))),
			fmt.Sprintf("%d-%02d-%02d", 1930+r.IntN(70), 1+r.IntN(12), 1+r.IntN(28)), fmt.Sprintf("%d:%02d", 6+r.IntN(5), 15*r.IntN(4)), r.IntN(2),
		}
	})
	s := choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}})
	want := map[string]string{
		"user": tidemill.AsCategory, "at": tidemill.AsTime, "stamp": tidemill.AsNumber, "c0": tidemill.AsLeftOut, "income": tidemill.AsBoth, "invoice": tidemill.AsLeftOut,
		"town": tidemill.AsNamed, "born": tidemill.AsDate, "opens": tidemill.AsTime,
	}
	for column, as := range want {
		if got := uses(s)[column]; got != as {
			t.Errorf("column %s is taken for %q, want %q", column, got, as)
		}
	}
	var features []string
	for _, f := range s.Features {
		features = append(features, cmp.Or(f.Name, f.Column))
	}
	for _, want := range []string{"at.hour", "at.weekday", "at.week", "at.month", "born.month", "opens.hour", "town.words"} {
		if !slices.Contains(features, want) {
			t.Errorf("there is no feature %s in %v", want, features)
		}
	}
	var made []string
	for _, c := range s.Columns {
		made = append(made, c.Name)
	}
	if !slices.Equal(made, []string{"born.years", "opens.hours", "opens.hour"}) {
		t.Errorf("the job computes %v", made)
	}
}

// The positive class does not depend on which class is rarer, and the previous version's positive class is kept.
func TestPositiveClassStays(t *testing.T) {
	for _, tt := range []struct{ a, b, positive string }{
		{"left", "stayed", "left"}, {"spam", "not spam", "spam"}, {"un-happy", "happy", "happy"}, {"blue", "red", "red"}, {"<=50K", ">50K", ">50K"}, {"Y", "N", "Y"},
	} {
		for _, share := range []int{1, 9} {
			text := rowsOf("x,y", 400, func(_ int, r *rand.Rand) []any {
				if r.IntN(10) < share {
					return []any{r.Float64(), tt.a}
				}
				return []any{r.Float64(), tt.b}
			})
			if l := choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}).Label; !slices.Equal(l.Positive, []string{tt.positive}) {
				t.Errorf("of %s and %s, %d0 %% %s, %v is positive", tt.a, tt.b, share, tt.a, l.Positive)
			}
		}
	}
	for _, tt := range []struct {
		name         string
		former, want tidemill.LabelSpec
		values       []string
	}{
		{
			"the other way round", tidemill.LabelSpec{Type: tidemill.Binary, Positive: []string{"blue"}, Negative: []string{"red"}},
			tidemill.LabelSpec{Type: tidemill.Binary, Positive: []string{"blue"}, Negative: []string{"red"}}, []string{"blue", "red"},
		},
		{
			"a new class", tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"b", "c", "d"}},
			tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"b", "c", "d", "a"}}, []string{"a", "b", "c", "d"},
		},
		{
			"a class less", tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}},
			tidemill.LabelSpec{Type: tidemill.Multiclass, Classes: []string{"a", "b", "c"}}, []string{"b", "c"},
		},
		{"a number", tidemill.LabelSpec{Type: tidemill.Regression}, tidemill.LabelSpec{Type: tidemill.Regression}, []string{"0", "1", "2"}},
		{
			"other words", tidemill.LabelSpec{Type: tidemill.Binary, Positive: []string{"x"}, Negative: []string{"y"}},
			tidemill.LabelSpec{Type: tidemill.Binary, Positive: []string{"red"}, Negative: []string{"blue"}}, []string{"blue", "red"},
		},
	} {
		schema, sample := table(t, rowsOf("x,y", 400, func(_ int, r *rand.Rand) []any { return []any{r.Float64(), tt.values[r.IntN(len(tt.values))]} }))
		labels := autospec.NewLabelCounts("y")
		for _, rec := range sample[0] {
			labels.Add(rec)
		}
		tt.former.Column = "y"
		labels.Former = &tt.former
		s := &tidemill.Spec{Model: "m", Stream: tidemill.StreamSpec{Topic: "t"}, Label: tidemill.LabelSpec{Column: "y"}}
		if err := autospec.InferSettings(s, schema, sample, labels); err != nil {
			t.Fatal(err)
		}
		if l := s.Label; l.Type != tt.want.Type || !slices.Equal(l.Positive, tt.want.Positive) || !slices.Equal(l.Negative, tt.want.Negative) || !slices.Equal(l.Classes, tt.want.Classes) {
			t.Errorf("%s: the label is %+v, want %+v", tt.name, l, tt.want)
		}
	}
}

// NA is a class among similar codes, and means a missing label elsewhere.
func TestClassCalledNA(t *testing.T) {
	for text, class := range map[string]bool{"AS EU NA": true, "APAC EMEA LATAM NA": true, "Ca Fe Na": true, "na us uk": true, "yes no NA": false, "setosa virginica NA": false, "LOW MID HIGH NA": false, "A B C NA": false} {
		values := strings.Fields(text)
		l := choose(t, rowsOf("x,y", 600, func(_ int, r *rand.Rand) []any { return []any{r.Float64(), values[r.IntN(len(values))]} }), tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}).Label
		all := slices.Concat(l.Classes, l.Positive, l.Negative)
		if got := slices.ContainsFunc(all, func(v string) bool { return strings.EqualFold(v, "na") }); got != class {
			t.Errorf("%s: the classes are %q", text, all)
		}
	}
}
