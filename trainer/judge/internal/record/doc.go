// Package record stores the gate's decisions on one model. A decision with its evidence is written first. The champion record
// follows, and only that record changes the serving version.
package record
