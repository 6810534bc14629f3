// Package enginetest is the conformance suite for engines. A driver's test is one line:
//
//	enginetest.Suite{Compile: compile}.Run(t)
//
// A driver that has less exact arithmetic, or that cannot avoid allocating, configures a Suite instead.
//
// The suite compiles every architecture with every loss that it allows, over sparse, dense and mixed features. Its
// batches have multi-hot and empty fields, repeated ids, values and weights other than 1, and weights of 0. It compares
// predictions and losses with a plain float64 implementation of engine.Plan's formulas. It compares gradients with
// central differences of that implementation. These are accurate to about nine digits, so the driver's own rounding is
// the only error.
//
// The suite also checks these properties:
//   - A batch's gradient is the weighted sum of the gradients of its parts.
//   - Predict and Step agree bit for bit.
//   - A batch gives the same bits on any stepper, regardless of earlier batches.
//   - Non-finite numbers propagate to the results and cause no panic.
//   - Inputs and parameters are not modified.
//   - The steady state allocates nothing.
//
// Batches are generated from a seed that appears in the subtest's name. The default run uses one seed, and one feature
// shape for each kind and loss. The long run (package testrun) uses three of each.
package enginetest
