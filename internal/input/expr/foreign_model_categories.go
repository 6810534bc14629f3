package expr

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	trained "github.com/tidemill/tidemill/internal/compute/foreign"
)

// This file matches a topic's values with the categories of another library's model. pandas and Tidemill read the same CSV file
// differently: only Tidemill trims " 36 months" and makes a number of "5%", and only pandas makes a number of 01067.

// withUnit matches a number with an optional currency before it and a unit after it.
var withUnit = regexp.MustCompile(`^\p{Sc}? ?([-+]?(?:\d{1,3}(?:,\d{3})+|\d+)(?:\.\d+)?) ?[%°\p{Sc}\pL]*$`)

// trimSpacesAndUnits trims the spaces around a category. If it is a number, trimSpacesAndUnits also removes its unit and thousands
// separators.
func trimSpacesAndUnits(category string) string {
	category = strings.TrimSpace(category)
	if m := withUnit.FindStringSubmatch(category); m != nil {
		return strings.ReplaceAll(m[1], ",", "")
	}
	return category
}

func parseFloat(s string) (float64, bool) {
	f, err := strconv.ParseFloat(s, 64)
	return f, err == nil
}

// checkCategorical reports whether the column v can be a categorical input with the given categories, and whether it must be one.
func (f *modelFiles) checkCategorical(v typedRegister, categories []string) trained.Fit {
	if named := f.facts.Categorical; named != nil {
		is := slices.Contains(named, v.n.Name)
		return trained.Fit{Can: is, Must: is}
	}
	numeric := func(c string) bool { _, ok := parseFloat(trimSpacesAndUnits(c)); return ok }
	return trained.Fit{
		Can:  !v.typ.isNumeric() || len(categories) == 0 || slices.ContainsFunc(categories, numeric) && f.mostValuesAreCategories(v.n.Name, categories),
		Must: v.typ == VarChar || v.typ == Timestamp && !f.former,
	}
}

// categoryIndexWriter returns a function that writes each value's index among the categories to Values.Numbers, or NaN if there is no
// match. The last argument selects the matching of earlier releases, which does not trim spaces or units.
func categoryIndexWriter(categories []string, v typedRegister, former bool) func(e *Evaluator, to *trained.Values) {
	trim, bare := strings.TrimSpace, trimSpacesAndUnits
	if former {
		trim, bare = strings.Clone, strings.Clone
	}
	switch v.typ {
	case VarChar:
		return categoryInputLoader(v, vectorTexts, textCategoryFinder(categories, former))
	case Boolean:
		return categoryInputLoader(v, vectorBools, categoryIndexFinder(categories, func(s string) (uint8, bool) {
			b, err := strconv.ParseBool(strings.ToLower(trim(s)))
			return boolToByte(b), err == nil
		}))
	case Timestamp:
		return categoryInputLoader(v, vectorInts, categoryIndexFinder(categories, func(s string) (int64, bool) {
			t, err := tidemill.ParseTime(trim(s))
			return t.UnixMicro(), err == nil
		}))
	case BigInt:
		return categoryInputLoader(v, vectorInts, categoryIndexFinder(categories, func(s string) (int64, bool) {
			if id, err := strconv.ParseInt(bare(s), 10, 64); err == nil && !former {
				return id, true
			}
			f, ok := parseFloat(bare(s))
			return int64(f), ok && f == math.Trunc(f) && math.Abs(f) < 1<<53
		}))
	}
	return categoryInputLoader(v, vectorFloats, categoryIndexFinder(categories, func(s string) (float64, bool) { return parseFloat(bare(s)) }))
}

// textCategoryFinder returns a function that finds a text among the categories. It tries an exact match, then trimmed categories,
// and then the text as an integer without its leading zeros.
func textCategoryFinder(categories []string, former bool) func(string) (int, bool) {
	exact := categoryIndexFinder(categories, func(s string) (string, bool) { return s, true })
	if former {
		return exact
	}
	trimmed := categoryIndexFinder(categories, func(s string) (string, bool) { return strings.TrimSpace(s), true })
	integers := categoryIndexFinder(categories, func(s string) (string, bool) { return strings.TrimSuffix(s, ".0"), true })
	wereNumbers := !slices.ContainsFunc(categories, func(c string) bool {
		_, ok := parseFloat(c)
		return !ok || len(c) > 1 && c[0] == '0' && c[1] != '.'
	})
	return func(s string) (k int, ok bool) {
		if k, ok = exact(s); !ok {
			k, ok = trimmed(s)
		}
		if !ok && wereNumbers && s != "" {
			return integers(strings.TrimLeft(s[:len(s)-1], "0") + s[len(s)-1:])
		}
		return k, ok
	}
}

// categoryIndexFinder returns a function that gives the index of the first category with a given key. key derives the key from a
// category.
func categoryIndexFinder[T comparable](categories []string, key func(string) (T, bool)) func(T) (int, bool) {
	places := map[T]int{}
	for i, c := range slices.Backward(categories) {
		if k, ok := key(c); ok {
			places[k] = i
		}
	}
	return func(k T) (int, bool) { i, ok := places[k]; return i, ok }
}

func categoryInputLoader[T any](v typedRegister, of func(*vector) *[]T, find func(T) (int, bool)) func(e *Evaluator, to *trained.Values) {
	return func(e *Evaluator, to *trained.Values) {
		from := &e.regs[v.reg]
		out := resize(&to.Numbers, e.n)
		for r, x := range (*of(from))[:e.n] {
			k, ok := find(x)
			out[r] = float64(k)
			if !ok || from.null[r] != 0 {
				out[r] = math.NaN()
			}
		}
	}
}

// readAsMissing holds the texts of a CSV file that pandas reads as missing values.
var readAsMissing = []string{"", "NA", "N/A", "n/a", "#N/A", "<NA>", "NaN", "nan", "None", "NULL", "null"}

// textCategoryNormalizer returns a function that respells Values.Texts as the model's encoder expects them.
func textCategoryNormalizer(known []string, v typedRegister) func(e *Evaluator, to *trained.Values) {
	if len(known) == 0 {
		return func(*Evaluator, *trained.Values) {}
	}
	code, missing := categoryIndexWriter(known, v, false), ""
	if !slices.Contains(known, "") && slices.Contains(known, "nan") { // skl2onnx writes the category for missing values as "nan"
		missing = "nan"
	}
	return func(e *Evaluator, to *trained.Values) {
		code(e, to)
		for r, k := range to.Numbers {
			if !math.IsNaN(k) {
				to.Texts[r] = known[int(k)]
			} else if slices.Contains(readAsMissing, to.Texts[r]) {
				to.Texts[r] = missing
			}
		}
	}
}

// textToNumberConverter returns a function that converts a text column for an encoder of numbers. An unknown text becomes a
// number that is also unknown to the encoder.
func textToNumberConverter(known []string, v typedRegister) func(e *Evaluator, to *trained.Values) {
	code := categoryIndexWriter(known, v, false)
	return func(e *Evaluator, to *trained.Values) {
		code(e, to)
		for r, k := range to.Numbers {
			if !math.IsNaN(k) {
				to.Numbers[r], _ = parseFloat(known[int(k)])
			} else if e.regs[v.reg].null[r] == 0 {
				to.Numbers[r] = -math.MaxFloat32
			}
		}
	}
}
