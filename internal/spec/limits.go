package spec

import (
	"fmt"

	"github.com/goccy/go-yaml/token"

	"github.com/tidemill/tidemill"
)

// This file bounds the cost of reading a job file. The limits are far above what a job needs.

// MaxBytes bounds a spec file; a vocabulary of ten thousand words stays far below.
const MaxBytes = 1 << 20

// Limits on the shape of a file. The YAML parser is recursive, and takes quadratic time or memory beyond the last four.
const (
	maxDepth     = 64
	maxPerLine   = 1000    // nesting marks and tags on one line
	maxKeys      = 1000    // of a mapping without braces: the parser copies the later ones for each
	maxPath      = 512     // bytes of the keys around a value: the parser copies them for each value
	maxDocuments = 100     // lines with --- or ...
	maxMoves     = 1 << 28 // empty values times tokens: the parser moves the later tokens for each empty value
)

// Limits on what a file expands to.
const (
	maxNodes  = 500_000   // values, with aliases written out
	maxText   = 16 << 20  // bytes of these values
	maxGrowth = 64        // values, or bytes of expressions, for each byte of the file
	maxEdges  = 5_000_000 // that all uniform and geometric buckets have together
)

// level is a mapping or a list that is open at some token.
type level struct {
	flow   token.Type // the bracket that opened it; token.UnknownType: it is indented
	column int        // of an indented one
	list   bool       // its current entry begins with a dash
	keys   int        // so far; between braces, since the last comma
	path   int        // bytes of the keys around its current value
}

// shape follows the nesting of a file's tokens closely enough to apply the limits before the parser runs.
type shape struct {
	levels           []level // the first stands for the file
	line, marks      int
	empty, documents int
	column           int  // of the first token of the current key
	key              int  // bytes of the last token that can be a key
	awaited          bool // a colon or a dash has had no value yet
}

// checkShape returns the first token at which the file passes a limit, and a message; nil if it passes none.
func checkShape(tokens token.Tokens) (*token.Token, string) {
	s := shape{levels: []level{{}}}
	for _, t := range tokens {
		if t.Type == token.CommentType {
			continue
		}
		s.see(t)
		switch top := s.top(); {
		case len(s.levels) > maxDepth+1 || s.marks > maxPerLine:
			return t, "the file nests too deeply"
		case top.keys > maxKeys:
			return t, fmt.Sprintf("a mapping has more than %d keys", maxKeys)
		case top.path > maxPath:
			return t, fmt.Sprintf("the keys around a value have more than %d bytes", maxPath)
		case s.documents > maxDocuments:
			return t, "the file has more than one YAML document"
		case int64(s.empty)*int64(len(tokens)) > maxMoves:
			return t, "too many keys or list items have no value"
		}
	}
	return nil, ""
}

func (s *shape) top() *level { return &s.levels[len(s.levels)-1] }

// see takes the next token.
func (s *shape) see(t *token.Token) {
	if t.Position.Line != s.line {
		s.line, s.marks, s.column = t.Position.Line, 0, 0
		if top := s.top(); s.awaited && t.Position.Column <= top.column && (top.list || t.Type != token.SequenceEntryType) {
			s.empty++
		}
	}
	if s.column == 0 {
		s.column = t.Position.Column
	}
	awaited := s.awaited
	s.awaited = false
	switch t.Type {
	case token.SequenceStartType, token.MappingStartType:
		s.levels = append(s.levels, level{flow: t.Type, path: s.top().path})
		s.column = 0
	case token.CollectEntryType, token.SequenceEndType, token.MappingEndType:
		for s.top().flow == token.UnknownType && len(s.levels) > 1 {
			s.levels = s.levels[:len(s.levels)-1]
		}
		top := s.top()
		if awaited || top.flow == token.MappingStartType && top.keys == 0 && s.key > 0 {
			s.empty++
		}
		if top.keys, s.column = 0, 0; t.Type != token.CollectEntryType && len(s.levels) > 1 {
			s.levels = s.levels[:len(s.levels)-1]
		}
	case token.SequenceEntryType:
		s.marks++
		s.enter(t.Position.Column, 0).list = true
	case token.MappingValueType:
		top := s.enter(s.column, s.key)
		top.list = false
		top.keys++
	case token.MappingKeyType, token.AnchorType, token.TagType:
		s.marks++
		s.awaited = awaited
		return
	case token.DocumentHeaderType, token.DocumentEndType:
		s.documents++
	default:
		s.key = max(1, len(t.Value))
		s.awaited = awaited && t.Prev != nil && t.Prev.Type == token.AnchorType // its name is no value
		return
	}
	s.key = 0
}

// enter begins an entry of a mapping or a list at a column, with a key of so many bytes, and returns its level.
func (s *shape) enter(column, key int) *level {
	for top := s.top(); top.flow == token.UnknownType && top.column > column; top = s.top() {
		s.levels = s.levels[:len(s.levels)-1]
	}
	top := s.top()
	if inBraces := top.flow == token.MappingStartType && top.keys == 0; !inBraces && (top.column != column || len(s.levels) == 1) {
		s.levels = append(s.levels, level{column: column})
		top = s.top()
	}
	if top.flow != token.UnknownType || key > 0 { // a dash may stand in the column of the key that it belongs to
		top.path = s.levels[len(s.levels)-2].path + key
	}
	s.awaited, s.column = true, 0
	return top
}

// allowance is how much more a file may expand to by its aliases.
type allowance struct {
	nodes   int
	text    int // bytes
	columns int // bytes of text under columns, which is compiled
}

func allowanceOf(size int) allowance {
	grown := maxGrowth * (size + 1)
	return allowance{nodes: min(maxNodes, grown), text: min(maxText, 8*grown), columns: min(MaxBytes, grown)}
}

func (a *allowance) spent() bool { return a.nodes < 0 || a.text < 0 || a.columns < 0 }

// tooCostly returns a problem if the features of s, from a file of size bytes, would cost far more to check than their text does.
func tooCostly(s *tidemill.Spec, size int) *problem {
	lengths := map[string]int{}
	for i := range s.Columns {
		m := &s.Columns[i]
		lengths[m.Name] = max(lengths[m.Name], len(m.Expr))
	}
	edges, text := 0.0, 0
	for i := range s.Features {
		f := &s.Features[i]
		if text += lengths[f.Column]; text > min(4*MaxBytes, maxGrowth*size) {
			return &problem{Path: fmt.Sprintf("features[%d]", i), What: "too many features read columns with long expressions", Remedy: "use each column in fewer features"}
		}
		if f.Bucketize == nil {
			continue
		}
		for _, r := range [][]float64{f.Bucketize.Uniform, f.Bucketize.Geometric} {
			if len(r) == 3 && r[2] > 0 && r[2] <= maxEdges { // any other is refused at once
				edges += r[2]
			}
		}
		if edges > maxEdges {
			return &problem{Path: fmt.Sprintf("features[%d].bucketize", i), What: fmt.Sprintf("the features have more than %d edges together", maxEdges), Remedy: "use fewer buckets"}
		}
	}
	return nil
}
