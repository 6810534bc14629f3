// Package scorer computes predictions in a child process. An engine that runs foreign code may
// crash its process, and serving and the judge must survive that. So both keep features, tables and
// dense tensors themselves, and delegate the forward pass of such an engine to a child: the same
// binary, started with the hidden command in Command.
//
// A Host makes engine.Models that forward to children. All versions of a job, and their live
// updates, share one child. It receives its model once, and each set of dense tensors once, and
// frees a set when its Model is closed. Each request is one message and one response on a lane, a
// socket pair private to the two processes. A child that exits, sends an invalid response, times out
// or runs out of memory is replaced, and the new child retries the request once. A second failure
// fails that request alone, with tidemill.ErrNotReady, which says nothing about the model.
//
// A child has its own process group and a memory limit. It exits when its lanes close, and
// therefore with its parent.
//
// A graph is also tried in a child before a job may train it, so that a graph that crashes
// TensorFlow is refused at submit. TryGraph starts that child. ServeModelTestRun runs in it, compiles the
// job and computes some synthetic batches.
package scorer
