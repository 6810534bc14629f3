package model

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// CheckClasses returns an error if the model's architecture cannot have n classes. The error wraps tidemill.ErrInvalid.
func (m *Model) CheckClasses(n int) error {
	shape := m.Plan.Shape()
	shape.Outputs = n
	if m.Spec.Architecture.Kind != tidemill.Auto {
		_, err := engine.NewPlan(m.Spec, shape)
		return err
	}
	driver, err := Driver(m.Spec)
	if err == nil {
		_, err = driver.Compile(m.Spec, shape, engine.Options{})
	}
	return err
}
