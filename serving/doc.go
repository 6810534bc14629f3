// Package serving answers prediction requests with the published versions of models.
//
// A Server follows each model's chain of champion records in the store. Off the request path, it reads, verifies, loads
// and warms up a new champion, and compares its predictions on the probe rows with those that the trainer recorded.
// Then it swaps one atomic pointer. A request is a Call: it carries the topic's columns, one tensor each, and returns
// predictions with the version that made them. Each protocol has its own package (oip, tfs, kserve) and declares its
// routes and methods (Protocol), which the listener uses for access control.
//
// Invariants: a request that names no version reaches one only through a champion record. A request pins one version
// for its whole life, and a version is released only after its last reader. A replica returns to an older version only
// if a record says so. A version that cannot be loaded leaves the serving one untouched, and loading never makes a
// replica unready.
//
// Protocols call into prediction_call.go and model_description.go. answer_request.go lists the steps of a Call, compute_queue.go
// and shared_graph_calls.go give it its turn, input_tensor.go and input_column.go convert tensors to columns, and served_model.go and
// follow_champions.go own the versions.
package serving
