// Package tensorflow implements an engine on TensorFlow, through the Go binding and libtensorflow. It runs the
// architectures of engine.Plan as graphs that it builds itself, and also graphs exported by other programs
// (internal/model/graphfile). It needs cgo and the build tag tensorflow, which make tensorflow sets. Without the tag, the
// package only reports that the engine is missing.
//
// A Model is one graph. Each run borrows one of its sessions, which has as many threads as a worker slot. Table rows are
// looked up outside the graph: the sums over each example's ids are fed, and their gradients are fetched and scattered
// to the rows. Dense tensors are fed as well, so a graph holds no parameters and a session no state.
//
// Only gradients are computed on a GPU, and only if DeviceEnvironment says so.
//
// Invariant: with one thread, equal batches give equal bits on every machine with the same Profile, on any Stepper,
// regardless of earlier batches.
//
// TensorFlow aborts the process on some malformed input, so all input is validated first. This package checks the
// shapes of feeds, and internal/model/graphfile checks a graph's operations. The library is loaded when the engine is first
// used, so a program that includes the engine can start without it.
package tensorflow

// Name is the engine's name in a spec, and the prefix of its numeric profiles.
const Name = "tensorflow"
