package autospec

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
)

// maxWords is the number of distinct words that are used of each text. autoWords is the limit for architecture auto,
// which weights words by rarity.
const maxWords, autoWords = 64, 256

// wordsPerText returns the number of words that the job reads of each text.
func (c *settingsChooser) wordsPerText() int {
	if k := c.s.Architecture.Kind; k != "" && k != tidemill.Auto {
		return maxWords
	}
	return autoWords
}

// buildFeatures converts the chosen columns to features, in the form that the job's architecture needs.
func (c *settingsChooser) buildFeatures() []tidemill.FeatureSpec {
	b := featureBuilder{auto: c.s.Architecture.Kind == tidemill.Auto, rows: c.choice.Rows, names: c.columnsWithRecordedUse()}
	for _, f := range c.found {
		switch f.as {
		case tidemill.AsNumber:
			b.addNumeric(f)
		case tidemill.AsBoth:
			b.addNumeric(f)
			b.add(tidemill.FeatureSpec{Name: b.unusedName(f.name + "="), Column: f.name, Hash: &tidemill.HashSpec{}})
		case tidemill.AsVector:
			b.add(tidemill.FeatureSpec{Name: b.mainFeatureName(f.name), Column: f.name, Length: f.elements})
		case tidemill.AsCategory:
			b.add(tidemill.FeatureSpec{Name: b.mainFeatureName(f.name), Column: f.name, Hash: &tidemill.HashSpec{}})
		case tidemill.AsWords, tidemill.AsNamed:
			if f.as == tidemill.AsNamed {
				b.add(tidemill.FeatureSpec{Name: b.mainFeatureName(f.name), Column: f.name, Hash: &tidemill.HashSpec{}})
			}
			b.add(tidemill.FeatureSpec{Name: b.unusedName(f.name + ".words"), Column: f.name, MultiHot: &tidemill.MultiHot{Max: maxWords}})
			if f.length && b.auto {
				c.addComputedNumber(&b, f.name+".length", "LENGTH("+quoteColumn(f.name)+")")
			}
		case tidemill.AsTime, tidemill.AsDate:
			if f.years != "" {
				c.addComputedNumber(&b, f.name+".years", f.years)
			}
			if f.clock {
				at := timeOfDayToHoursExpr(f.name)
				c.addComputedNumber(&b, f.name+".hours", at)
				b.add(tidemill.FeatureSpec{Column: c.addComputedColumn(&b, f.name+".hour", "FLOOR("+at+")"), Hash: &tidemill.HashSpec{}})
			}
			for _, part := range f.parts {
				b.add(tidemill.FeatureSpec{Name: b.unusedName(f.name + "." + part), Column: f.name, Part: part})
			}
		}
	}
	return b.out
}

// columnsWithRecordedUse returns the set of the columns that have been looked at.
func (c *settingsChooser) columnsWithRecordedUse() map[string]bool {
	all := map[string]bool{}
	for _, u := range c.choice.Columns {
		all[u.Name] = true
	}
	return all
}

// timeOfDayToHoursExpr returns the expression that converts a time of day to hours.
func timeOfDayToHoursExpr(column string) string {
	return "EXTRACT(EPOCH FROM CAST('1970-01-01 ' || TRIM(" + quoteColumn(column) + ") AS TIMESTAMP)) / 3600"
}

// addComputedColumn adds a computed column to the job and returns its name, which is the requested name or a variant of it.
func (c *settingsChooser) addComputedColumn(b *featureBuilder, want, expr string) string {
	name := b.unusedName(want)
	c.s.Columns = append(slices.Clip(c.s.Columns), tidemill.MemorySpec{Name: name, Expr: expr})
	return name
}

// addComputedNumber adds a computed numeric column to the job, and a feature for it.
func (c *settingsChooser) addComputedNumber(b *featureBuilder, want, expr string) {
	b.addNumeric(featureSourceColumn{name: c.addComputedColumn(b, want, expr)})
}

type featureBuilder struct {
	auto  bool
	rows  int
	names map[string]bool // names that a feature or a column already has
	out   []tidemill.FeatureSpec
}

func (b *featureBuilder) add(f tidemill.FeatureSpec) {
	if b.auto && f.MultiHot != nil {
		f.MultiHot = &tidemill.MultiHot{Words: true, Max: autoWords}
	}
	if f.Name == f.Column {
		f.Name = ""
	}
	b.out = append(b.out, f)
}

// addNumeric adds a numeric feature. Architecture auto takes the number unchanged. Other architectures get it standardized,
// and also in buckets, which let a linear model fit a curve.
func (b *featureBuilder) addNumeric(f featureSourceColumn) {
	x := tidemill.FeatureSpec{Name: b.mainFeatureName(f.name), Column: f.name, Subtract: f.subtract}
	if b.auto {
		b.add(x)
		return
	}
	x.Standardize = &tidemill.Standardize{}
	b.add(x)
	b.add(tidemill.FeatureSpec{Name: b.unusedName(f.name + ".bucket"), Column: f.name, Bucketize: &tidemill.Bucketize{Quantiles: buckets, LearnRows: 200}})
}

// mainFeatureName returns the name for a column's main feature: the column's own name, if that is a valid feature name.
func (b *featureBuilder) mainFeatureName(name string) string {
	if IsValidFeatureName(name) {
		return name
	}
	return b.unusedName(name)
}

// unusedName returns an unused, valid feature name that is derived from the requested name.
func (b *featureBuilder) unusedName(want string) string {
	name := strings.Map(func(r rune) rune {
		if r < ' ' || r == utf8.RuneError {
			return '_'
		}
		return r
	}, want)
	for len(name) > maxName-8 {
		_, size := utf8.DecodeLastRuneInString(name)
		name = name[:len(name)-size]
	}
	for b.names[name] || name == "" {
		name += "_"
	}
	b.names[name] = true
	return name
}

// maxName is the maximum length of a feature's name, in bytes.
const maxName = 128

func IsValidFeatureName(name string) bool {
	return name != "" && len(name) <= maxName && utf8.ValidString(name) && !slices.ContainsFunc([]rune(name), func(r rune) bool { return r < ' ' })
}
