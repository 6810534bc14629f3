package autospec

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
)

// mostWords is how many different words of a text are used, and allWords how many architecture auto reads, which weighs them by how rare they are.
const mostWords, allWords = 64, 256

// words is how many words of a text the job will read.
func (c *chooser) words() int {
	if k := c.s.Architecture.Kind; k != "" && k != tidemill.Auto {
		return mostWords
	}
	return allWords
}

// features writes the columns found as features, in the form that the job's architecture wants.
func (c *chooser) features() []tidemill.FeatureSpec {
	b := builder{auto: c.s.Architecture.Kind == tidemill.Auto, rows: c.choice.Rows, names: map[string]bool{}}
	for _, u := range c.choice.Columns {
		b.names[u.Name] = true
	}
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
			b.add(tidemill.FeatureSpec{Name: b.free(f.name + ".words"), Column: f.name, MultiHot: &tidemill.MultiHot{Max: mostWords}})
			if f.length && b.auto {
				c.made(&b, f.name+".length", "LENGTH("+quoted(f.name)+")")
			}
		case tidemill.AsTime, tidemill.AsDate:
			if f.years != "" {
				c.made(&b, f.name+".years", f.years)
			}
			if f.clock {
				at := "EXTRACT(EPOCH FROM CAST('1970-01-01 ' || TRIM(" + quoted(f.name) + ") AS TIMESTAMP)) / 3600"
				c.made(&b, f.name+".hours", at)
				b.add(tidemill.FeatureSpec{Column: c.make(&b, f.name+".hour", "FLOOR("+at+")"), Hash: &tidemill.HashSpec{}})
			}
			for _, part := range f.parts {
				b.add(tidemill.FeatureSpec{Name: b.free(f.name + "." + part), Column: f.name, Part: part})
			}
		}
	}
	return b.out
}

// make has the job compute a column and returns its name, which is near the one wanted.
func (c *chooser) make(b *builder, want, expr string) string {
	name := b.free(want)
	c.s.Columns = append(slices.Clip(c.s.Columns), tidemill.MemorySpec{Name: name, Expr: expr})
	return name
}

// made has the job compute a column of numbers, which becomes a feature.
func (c *chooser) made(b *builder, want, expr string) {
	b.number(found{name: c.make(b, want, expr)})
}

type builder struct {
	auto  bool
	rows  int
	names map[string]bool // in use, or kept for a column
	out   []tidemill.FeatureSpec
}

func (b *builder) add(f tidemill.FeatureSpec) {
	if b.auto && f.MultiHot != nil {
		f.MultiHot = &tidemill.MultiHot{Words: true, Max: allWords}
	}
	if f.Name == f.Column {
		f.Name = ""
	}
	b.out = append(b.out, f)
}

// number adds a number: as it is for an architecture that sees to the rest itself, else standardized and in buckets too, with
// which a linear model bends.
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

// plain is the name of a column's own feature: the column's, where that can be one.
func (b *builder) plain(name string) string {
	if valid(name) {
		return name
	}
	return b.free(name)
}

// free returns a name that no other feature has, near the one wanted.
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

// maxName is the most bytes of a feature's name.
const maxName = 128

func valid(name string) bool {
	return name != "" && len(name) <= maxName && utf8.ValidString(name) && !slices.ContainsFunc([]rune(name), func(r rune) bool { return r < ' ' })
}
