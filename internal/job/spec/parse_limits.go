package spec

import (
	"fmt"

	"github.com/goccy/go-yaml/token"

	"github.com/tidemill/tidemill"
)

// This file bounds the cost of reading a job file. The limits are far above what a job needs.

// MaxBytes is the maximum size of a spec file. A vocabulary of ten thousand words is far smaller.
const MaxBytes = 1 << 20

// Limits on the shape of a file. The YAML parser is recursive, and the last four limits keep it from taking quadratic
// time or memory.
const (
	maxDepth     = 64
	maxPerLine   = 1000 // maximum number of list dashes, explicit key marks (?), anchors and tags on one line
	maxKeys      = 1000 // maximum number of keys in a mapping without braces; for each key the parser copies all later keys
	maxPath      = 512  // maximum total bytes of the keys that enclose a value; the parser copies them for each value
	maxDocuments = 100  // maximum number of document markers (--- or ...)
	// maxMoves limits the number of empty values times the number of tokens, because the parser moves all later tokens
	// for each empty value.
	maxMoves = 1 << 28
)

// Limits on the size of a file after its aliases and buckets are expanded.
const (
	maxNodes  = 500_000   // maximum number of values, with aliases expanded
	maxText   = 16 << 20  // maximum total bytes of all values, with aliases expanded
	maxGrowth = 64        // number of values, or bytes of expressions, allowed per byte of the file
	maxEdges  = 5_000_000 // maximum total number of edges in all uniform and geometric buckets
)

// nestingLevel is a mapping or a list that encloses the current token.
type nestingLevel struct {
	flow   token.Type // the bracket that opened the level; token.UnknownType for an indented block
	column int        // column at which an indented block starts
	list   bool       // whether the level's current entry begins with a dash
	keys   int        // number of keys so far; inside braces, the number since the last comma
	path   int        // total bytes of the keys that enclose the level's current value
}

// nestingTracker tracks the nesting of a file's tokens, precisely enough to enforce the limits before the parser runs.
type nestingTracker struct {
	levels           []nestingLevel // stack of open levels; the first entry represents the whole file
	line, marks      int
	empty, documents int
	column           int  // column of the first token of the current key
	key              int  // length in bytes of the last token that could be a key
	awaited          bool // whether the last colon or dash is still waiting for its value
}

// checkTokenLimits returns the first token at which the file exceeds a limit, and a message. The token is nil if the file is
// within all limits.
func checkTokenLimits(tokens token.Tokens) (*token.Token, string) {
	s := nestingTracker{levels: []nestingLevel{{}}}
	for _, t := range tokens {
		if t.Type == token.CommentType {
			continue
		}
		s.advance(t)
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

func (s *nestingTracker) top() *nestingLevel { return &s.levels[len(s.levels)-1] }

// advance updates the nesting with the next token.
func (s *nestingTracker) advance(t *token.Token) {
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
		s.levels = append(s.levels, nestingLevel{flow: t.Type, path: s.top().path})
		s.column = 0
	case token.CollectEntryType, token.SequenceEndType, token.MappingEndType:
		for s.top().flow == token.UnknownType && len(s.levels) > 1 {
			s.levels = s.levels[:len(s.levels)-1]
		}
		top := s.top()
		if awaited || top.flow == token.MappingStartType && top.keys == 0 && s.key > 0 {
			s.empty++
		}
		top.keys, s.column = 0, 0
		if t.Type != token.CollectEntryType && len(s.levels) > 1 {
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
		s.awaited = awaited && t.Prev != nil && t.Prev.Type == token.AnchorType // an anchor's name is not a value
		return
	}
	s.key = 0
}

// enter starts an entry of a mapping or a list at the given column, and returns its level. key is the length of the
// entry's key in bytes.
func (s *nestingTracker) enter(column, key int) *nestingLevel {
	for top := s.top(); top.flow == token.UnknownType && top.column > column; top = s.top() {
		s.levels = s.levels[:len(s.levels)-1]
	}
	top := s.top()
	if inBraces := top.flow == token.MappingStartType && top.keys == 0; !inBraces && (top.column != column || len(s.levels) == 1) {
		s.levels = append(s.levels, nestingLevel{column: column})
		top = s.top()
	}
	if top.flow != token.UnknownType || key > 0 { // a dash may be in the same column as its parent key
		top.path = s.levels[len(s.levels)-2].path + key
	}
	s.awaited, s.column = true, 0
	return top
}

// aliasBudget is the remaining budget for expanding a file's aliases.
type aliasBudget struct {
	nodes   int
	text    int // remaining bytes of text
	columns int // remaining bytes of text under the key "columns"; its limit is lower because that text is compiled
}

func newAliasBudget(size int) aliasBudget {
	grown := maxGrowth * (size + 1)
	return aliasBudget{nodes: min(maxNodes, grown), text: min(maxText, 8*grown), columns: min(MaxBytes, grown)}
}

func (a *aliasBudget) isExhausted() bool { return a.nodes < 0 || a.text < 0 || a.columns < 0 }

// limitFeatureValidationCost returns a problem if checking the features of s would be far too expensive for a file of size bytes.
func limitFeatureValidationCost(s *tidemill.Spec, size int) *problem {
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
			if len(r) == 3 && r[2] > 0 && r[2] <= maxEdges { // other bucket counts are rejected before any edges are computed
				edges += r[2]
			}
		}
		if edges > maxEdges {
			return &problem{Path: fmt.Sprintf("features[%d].bucketize", i), What: fmt.Sprintf("the features have more than %d edges together", maxEdges), Remedy: "use fewer buckets"}
		}
	}
	return nil
}
