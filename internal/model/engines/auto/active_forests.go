package auto

import "github.com/tidemill/tidemill"

// The type grown holds the trees that are in use. They change rarely, so they have a fingerprint, and are not sent
// again to a reader that already has them.
type activeForests struct {
	number  uint64   // fingerprint of the encoded trees; 0 if there are no trees yet
	forests []forest // one forest per class
	data    []byte   // the forests in encoded form
}

// set makes forests the active trees.
func (g *activeForests) set(p *paramLayout, forests []forest) {
	c := codec{writing: true}
	for k := range forests {
		forests[k].encodeOrDecode(p, &c)
	}
	*g = activeForests{tidemill.Hash(string(c.data)), forests, c.data}
}

// forClass returns the trees of a class, or nil.
func (g *activeForests) forClass(k int) *forest {
	if k >= len(g.forests) || len(g.forests[k].leaves) == 0 {
		return nil
	}
	return &g.forests[k]
}

// mostForests is the maximum size of the encoded trees, in bytes.
const mostForests = 1 << 30

// encodeOrDecode reads or writes the fingerprint and the trees. Writing omits the trees if the reader already has them, which is
// the case if the argument known equals their fingerprint. Reading skips trees that are already active.
func (g *activeForests) encodeOrDecode(p *paramLayout, c *codec, known uint64) {
	number, size := g.number, len(g.data)
	if number == known {
		size = 0
	}
	c.word(&number)
	c.boundedCount(&size, mostForests)
	if c.writing {
		c.data = append(c.data, g.data[:size]...)
		return
	}
	data := c.nextBytes(size)
	switch {
	case c.err != nil || number == g.number:
	case number == 0:
		*g = activeForests{}
	case number != tidemill.Hash(string(data)):
		c.err = corruptError("the trees do not match their fingerprint")
	default:
		forests := make([]forest, p.classes)
		from := codec{data: data}
		for k := range forests {
			forests[k].encodeOrDecode(p, &from)
		}
		if c.err = from.finishDecoding(); c.err == nil {
			*g = activeForests{number, forests, append([]byte(nil), data...)}
		}
	}
}
