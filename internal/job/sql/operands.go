package sql

import (
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// A windowed aggregate or a subquery inside an expression is an operand. It becomes an item of its own, which is computed but not
// selected, and the expression reads that item's column.

// An operand's column is named after the expression's column, its kind and its number, as in unusual_window_1.
const windowInfix, subqueryInfix = windowed.NameInfix, "_subquery_"

// parseItemWithOperands parses an expression of the SELECT list. It appends the expression's operands to s.items, and returns the
// nodes that stand for them, which have no names yet. An operand that is the whole expression is returned as the item.
func (r *parser) parseItemWithOperands(s *statement) (it selectItem, operands []*expr.Node) {
	var parseOperand func() *expr.Node
	parseOperand = func() *expr.Node {
		at := r.Peek().At
		r.Operand = nil // operands cannot be nested
		operand, found := r.parseAggregateOrSubquery(s)
		r.Operand = parseOperand
		if !found {
			return nil
		}
		operand.at, operand.to = at, r.Peek().At
		s.items = append(s.items, operand)
		operands = append(operands, &expr.Node{Op: expr.OpColumn, At: at})
		return operands[len(operands)-1]
	}
	r.Operand = parseOperand
	it.exprWithByteRange = r.parseExpression()
	r.Operand = nil
	if len(operands) == 1 && it.node == operands[0] {
		last := len(s.items) - 1
		it, s.items = s.items[last], s.items[:last]
		return it, nil
	}
	return it, operands
}

// parseAggregateOrSubquery parses a windowed aggregate or a subquery, if one comes next.
func (r *parser) parseAggregateOrSubquery(s *statement) (it selectItem, found bool) {
	t := r.Peek()
	remedy, isAggregate := expr.IsAggregate(t.Text)
	switch {
	case r.atSubquery():
		r.parseSubqueryItem(&it)
	case r.Is("EXTRACT", "(", "EPOCH", "FROM") && r.subtractsLag(4):
		it = r.parseTimeSincePreviousRow(s)
	case t.Kind == expr.Word && isAggregate && remedy == "" && r.PeekAt(1).Text == "(":
		it = r.aggregate(s)
	default:
		return it, false
	}
	return it, true
}

// nameOperands names the operands of a column's expression, which are the last items of s.
func (r *parser) nameOperands(s *statement, column identifier, operands []*expr.Node) {
	counts := map[string]int{}
	for i, node := range operands {
		it := &s.items[len(s.items)-len(operands)+i]
		if it.late != nil {
			r.Fail(it.at, "give it a column of its own: "+valueForm, "a value from a later event can only be the label, and not part of an expression")
		}
		if strings.EqualFold(column.text, "label") && it.over != nil && !s.into {
			r.Fail(it.at, "compute it in a pipe", "the label cannot read a window")
		}
		infix := windowInfix
		if it.earlier != nil {
			infix = subqueryInfix
		}
		counts[infix]++
		node.Name = column.text + infix + strconv.Itoa(counts[infix])
		it.name, it.operand = identifier{node.Name, it.at}, true
		r.declareItem(s, it)
	}
}
