//go:build tensorflow

package tensorflow

import (
	"math"
	"regexp"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// valueErrors matches the messages with which ops refuse a value: an index out of range, or a division of integers by zero.
var valueErrors = regexp.MustCompile(`-?\d+\]? (is not in|does not index into|is out of range|which is outside the valid range)[^\n]*|` +
	`Integer division by zero|Integers to negative integer powers[^\n]*`)

// runRows runs a program on some examples, and writes their part of each matrix in dst. If the graph fails on the values
// of an example, that example gets NaN and is added to s.refused.
func (s *graphStepper) runRows(prog *program, b span, dst [][]float32) error {
	s.feed(prog, b)
	s.parts = s.parts[:0]
	for _, matrix := range dst {
		s.parts = append(s.parts, b.of(matrix))
	}
	err := s.run.run(prog, s.parts)
	if !isValueError(err) {
		return err
	}
	if b.len() > 1 {
		middle := (b.lo + b.hi) / 2
		if err := s.runRows(prog, b.part(b.lo, middle), dst); err != nil {
			return err
		}
		return s.runRows(prog, b.part(middle, b.hi), dst)
	}
	if s.refused = append(s.refused, b.lo); len(s.refused) == 1 {
		s.res.Refusal = valueErrors.FindString(err.Error())
	}
	for _, values := range s.parts {
		for i := range values {
			values[i] = float32(math.NaN())
		}
	}
	return nil
}

func isValueError(err error) bool { return err != nil && valueErrors.MatchString(err.Error()) }

// forgetRefusals begins a new batch.
func (s *graphStepper) forgetRefusals() { s.refused, s.res.Refusal = s.refused[:0], "" }

// markRefusals gives the loss engine.Refused to the refused examples, and to no others.
func (s *graphStepper) markRefusals(losses []float32) {
	for i, loss := range losses {
		if loss == engine.Refused {
			losses[i] = float32(math.NaN())
		}
	}
	for _, i := range s.refused {
		losses[i] = engine.Refused
	}
}
