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

// words returns the number of words that the job reads of each text.
func (c *chooser) words() int {
	if k := c.s.Architecture.Kind; k != "" && k != tidemill.Auto {
		return maxWords
	}
	return autoWords
}

// features converts the chosen columns to features, in the form that the job's architecture needs.
func (c *chooser) features() []tidemill.FeatureSpec {
	b := builder{auto: c.s.Architecture.Kind == tidemill.Auto, rows: c.choice.Rows, names: c.names()}
	for _, f := range c.found {
		switch f.as {
		case tidemill.AsNumber:
			b.number(f)
		case tidemill.AsBoth:
			b.number(f)
			b.add(tidemill.FeatureSpec{Name: b.free(f.name + "="), Column: f.name, Hash: &tidemill.HashSpec{}})
		case tidemill.AsVector:
			b.add(tidemill.FeatureSpec{Name: b.plain(f.name), Column: f.name, Length: f.elements})
		case tidemill.AsCategory:
			b.add(tidemill.FeatureSpec{Name: b.plain(f.name), Column: f.name, Hash: &tidemill.HashSpec{}})
		case tidemill.AsWords, tidemill.AsNamed:
			if f.as == tidemill.AsNamed {
				b.add(tidemill.FeatureSpec{Name: b.plain(f.name), Column: f.name, Hash: &tidemill.HashSpec{}})
			}
			b.add(tidemill.FeatureSpec{Name: b.free(f.name + ".words"), Column: f.name, MultiHot: &tidemill.MultiHot{Max: maxWords}})
			if f.length && b.auto {
				c.addComputedNumber(&b, f.name+".length", "LENGTH("+quoted(f.name)+")")
			}
		case tidemill.AsTime, tidemill.AsDate:
			if f.years != "" {
				c.addComputedNumber(&b, f.name+".years", f.years)
			}
			if f.clock {
				at := hoursOf(f.name)
				c.addComputedNumber(&b, f.name+".hours", at)
				b.add(tidemill.FeatureSpec{Column: c.addColumn(&b, f.name+".hour", "FLOOR("+at+")"), Hash: &tidemill.HashSpec{}})
			}
			for _, part := range f.parts {
				b.add(tidemill.FeatureSpec{Name: b.free(f.name + "." + part), Column: f.name, Part: part})
			}
		}
	}
	return b.out
}

// names returns the set of the columns that have been looked at.
func (c *chooser) names() map[string]bool {
	all := map[string]bool{}
	for _, u := range c.choice.Columns {
		all[u.Name] = true
	}
	return all
}

// hoursOf returns the expression that converts a time of day to hours.
func hoursOf(column string) string {
	return "EXTRACT(EPOCH FROM CAST('1970-01-01 ' || TRIM(" + quoted(column) + ") AS TIMESTAMP)) / 3600"
}

// addColumn adds a computed column to the job and returns its name, which is the requested name or a variant of it.
func (c *chooser) addColumn(b *builder, want, expr string) string {
	name := b.free(want)
	c.s.Columns = append(slices.Clip(c.s.Columns), tidemill.MemorySpec{Name: name, Expr: expr})
	return name
}

// addComputedNumber adds a computed numeric column to the job, and a feature for it.
func (c *chooser) addComputedNumber(b *builder, want, expr string) {
	b.number(found{name: c.addColumn(b, want, expr)})
}

type builder struct {
	auto  bool
	rows  int
	names map[string]bool // names that a feature or a column already has
	out   []tidemill.FeatureSpec
}

func (b *builder) add(f tidemill.FeatureSpec) {
	if b.auto && f.MultiHot != nil {
		f.MultiHot = &tidemill.MultiHot{Words: true, Max: autoWords}
	}
	if f.Name == f.Column {
		f.Name = ""
	}
	b.out = append(b.out, f)
}

// number adds a numeric feature. Architecture auto takes the number unchanged. Other architectures get it standardized,
// and also in buckets, which let a linear model fit a curve.
func (b *builder) number(f found) {
	x := tidemill.FeatureSpec{Name: b.plain(f.name), Column: f.name, Subtract: f.subtract}
	if b.auto {
		b.add(x)
		return
	}
	x.Standardize = &tidemill.Standardize{}
	b.add(x)
	b.add(tidemill.FeatureSpec{Name: b.free(f.name + ".bucket"), Column: f.name, Bucketize: &tidemill.Bucketize{Quantiles: buckets, LearnRows: 200}})
}

// plain returns the name for a column's main feature: the column's own name, if that is a valid feature name.
func (b *builder) plain(name string) string {
	if valid(name) {
		return name
	}
	return b.free(name)
}

// free returns an unused, valid feature name that is derived from the requested name.
func (b *builder) free(want string) string {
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

func valid(name string) bool {
	return name != "" && len(name) <= maxName && utf8.ValidString(name) && !slices.ContainsFunc([]rune(name), func(r rune) bool { return r < ' ' })
}
