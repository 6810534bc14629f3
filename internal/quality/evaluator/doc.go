// Package evaluator evaluates a version by replaying labelled rows in order.
//
// A [Replay] reads a topic or a table as the version's job would. It gives package rowset the topic's earlier rows, so that
// each row gets the windowed aggregates that it had when it happened. An [Evaluator] has one stored version predict these rows, and
// computes the metrics of package evalmetrics and the importance of package attribution. A [History] gives single past events the values
// that they had.
//
// Invariant: a row's aggregates cover the row itself and the rows before it, each exactly once. This also holds for a table whose rows
// are in the topic too.
package evaluator
