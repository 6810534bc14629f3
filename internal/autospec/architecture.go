package autospec

import "github.com/tidemill/tidemill"

// mostSolved bounds what architecture auto is chosen for: it learns each class by itself, and keeps inputs² numbers of it.
const mostSolved = 1 << 21

// learner is the architecture of a job that names none: the one that learns best without settings, or where that would learn
// too many classes, the one that learns them together.
func (c *chooser) learner() string {
	inputs := 1
	for _, f := range c.found {
		inputs += f.inputs()
	}
	inputs = min(inputs, max(mostInputs, len(c.found)))
	if classes := len(c.s.Label.Classes); classes > 2 && classes*inputs*inputs > mostSolved {
		return tidemill.Softmax
	}
	return tidemill.Auto
}
