package autospec

import "github.com/tidemill/tidemill"

// maxAutoStats is the largest value of classes × inputs² for which architecture auto is chosen. It learns each class
// separately and keeps inputs² numbers per class.
const maxAutoStats = 1 << 21

// defaultArchitecture returns the architecture for a job that names none. It prefers "auto", which learns best without tuning. If
// there are too many classes for "auto", it returns "softmax", which learns all classes together.
func (c *settingsChooser) defaultArchitecture() string {
	inputs := 1
	for _, f := range c.found {
		inputs += f.inputCount()
	}
	inputs = min(inputs, max(maxInputs, len(c.found)))
	if classes := len(c.s.Label.Classes); classes > 2 && classes*inputs*inputs > maxAutoStats {
		return tidemill.Softmax
	}
	return tidemill.Auto
}
