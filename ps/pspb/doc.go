// Package pspb holds the gRPC messages of the parameter servers. Only the client and the server of package ps use them,
// and convert them to other types.
package pspb

// # Bytes in the messages
//
// Push sends the gradient of the examples in [first, next). ids and grads correspond as ids and rows do in a pull, and blocks holds
// gradients. floor is the offset below which every server has applied all pushes of the partition. members lists the partitions of the
// round in ascending order. examples is the number of trained examples, at most next − first. If the job has pages, clock_ms and
// earliest_ms are the batch's median and earliest event time, and the pages' rows in grads are their new contents, not gradients. tag is
// sent only to the owner of the home shard:
//
//	field         bytes
//	transforms    the batch's update of the transform state; empty if there is none
//	outcomes      13 bytes for each example, in order: float32 score, label and loss, and 1 if the prediction was right, else 0
//	weights       4 bytes for each example: its weight; empty if all weights are 1
//	sums          the sums of the batch's outcomes, in place of outcomes and weights; empty if those are sent
//	incidents     the alerts and the rows of bursts, as a JSON list of incident.Row (incident/incident.go); empty if there are none
//	event_max_ms  newest event time, Unix milliseconds; 0 if unknown
//	bad           [{"partition": 0, "offset": 17, "cause": "label", "reason": "…"}, …]: the skipped bad rows, by offset; empty if there
//	              are none
//
// sums has the first example's outcome and weight, 17 bytes, and then a state of progressive validation as a snapshot stores it. That state
// has no windows, the totals of the other examples, and the batch's last label. A worker sends sums only in a round of several pushes, and
// only if the reply to its last pull had sums. Jobs that score anomalies never send them.
//
// Exchange answers each ExchangeRequest with one PullReply. A request has the effect of a Push for each of its pushes, and then of its
// pull; without one, the reply is empty. The first error ends the stream. A push's pulled lists, in ascending order, the tables whose ids
// it leaves empty because they equal those of the stream's last pull. A reply that is too large gives RESOURCE_EXHAUSTED. The worker then
// uses Push and Pull.
//
// Requests and replies travel as Detached: first message, encoded with empty bulk fields, and then fields, their contents. For a request
// these are each push's ids, grads and block values, and then the pull's ids. For a reply they are rows and block values.
//
// Packed tables. A pull's pages is the number of tables, counted from the last, that hold pages. In a reply or a push, packed is the number
// of such tables whose values are packed. A worker packs a push only if the reply to its last pull had packs. A packed table is the number
// of its values as a uvarint, and then runs. A run has two little-endian uint16, the number of zeros to skip and the number of values that
// follow, and then those values. All values after the last run are zero. The packed tables of a message hold at most 2²⁶ values.
//
// PullParts and PushParts carry pulls and pushes that exceed the message limit. The encoded PullRequest or PushRequest is split over the
// field of of any number of messages. The first message has the total number of bytes in size, at most 2³¹ − 1. The request is complete
// when the caller closes its side of the stream. Fewer or more bytes than size give INVALID, and the request is discarded. PullParts
// replies in the same way. A pull whose reply is too large ends with RESOURCE_EXHAUSTED, and can be repeated as PullParts.

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative ps.proto
