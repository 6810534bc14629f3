// Package gate decides which versions of a model may serve. It is pure: no I/O, no clock, no
// randomness, no goroutine; the same events give the same decisions. There are two kinds of Rule. A
// Line judges the successive versions of a job together and serves the newest (gate.prove: line). A
// Book tests each version separately. The initial backlog is the rows that were in the topic before
// the job's first version; later rows are live.
//
// # The line
//
// Each row is scored by the version that was newest when the row arrived, by the constant baseline,
// and by an earlier version kept as a fallback. An Account is a CUSUM of the serving predictor's
// excess loss over one alternative, in nats:
//
//	sum = max(0, sum + loss_serves − loss_other);  owed = sum − its largest row
//
// The alternative takes over when owed exceeds the account's record by 8 nats. The record is the
// highest sum from which the account has returned to 0, so the limit follows the stream's age and
// noise. No limit for a withdrawal exceeds 150 nats, which bounds the harm at any age.
// A line with live updates corrects itself, so it is replaced only after it has lost 50 nats.
//
// # Late labels
//
// With Config.Delay, the Line marks a version every quarter of the delay. The caller scores each row
// once more, with the version that Line.Marked names, and passes the losses in a Delayed event. They
// have an account of their own against the baseline, and the line serves only while neither account
// rejects it. Line.Served reports the loss at the delay.
//
// # Contenders and slices
//
// Models of different sources are compared by the losses of a Contest, which are those that clients would meet. With gate.slices,
// a contender takes over only once it is shown to be no worse on each large slice, and the line rolls back to the anchor if it is
// proven worse on one (slice_verdicts.go).
//
// # Each version
//
// A candidate passes a sequence of checks (Decide): its files are intact, its values are finite, it
// loads and answers, and its predictions match the trainer's. Then, on rows that neither side
// was trained on, it must prove better than the baseline, and not worse than the champion
// and the anchor by more than the margin. Every decision carries its checks as evidence. While no
// proven version serves, a version that is probably better than the baseline may serve, marked as
// provisional.
//
// # The test
//
// A Lead sums the weighted, unclipped differences of two losses, row by row:
//
//	d = weight · ((1+margin)·loss_champion − loss_candidate)
//
// in k = 32 to 63 blocks of equal length. The variance and autocovariances of the block sums b
// estimate the variance V of the total S. With C_j = Σ (b_i−b̄)(b_{i−j}−b̄):
//
//	V    = k/(k−1) · max(C₀, k/(k−8) · (C₀ + 2·Σ_{j=1..8} (1−j/9)·C_j))
//	H    = max(0, −sign(S)·Σd³/Σd²)
//	t    = max(0, |S| − 6H) / √V
//	lead = sign(S)·√((k−1)·ln(1 + t²/(k−1)))
//
// H is the size of the rare large differences that count against the lead; t allows for six more of
// them. The last line converts Student's t to standard errors of a normal distribution. A lead that
// rests on fewer than five swings of the blocks counts as none. The lead is tested after every
// block; the threshold of 3.4 keeps the error probability near 0.01 despite the repeated tests (see
// needed).
//
// # Monitoring the champion
//
// The champion is continuously compared with the baseline on the latest rows. With a lead below −1,
// a provisional version may replace it; below −2 it is withdrawn (KindWithdraw).
//
// # Book
//
// A Book tests several candidates at once. It is a step function: Offer, Rows, ByHand, Fallback and
// End go in, decisions come out, and Wants says which version has to be scored from which offset.
// It keeps the losses of a window of rows. So a candidate that arrives late, or that meets a new
// champion, is judged on the same rows as it would have been otherwise.
//
// # Gradual degradation
//
// Losing up to the margin at each of many publishes adds up, so a candidate is also tested against
// the anchor. The anchor moves only to a version proven better than the anchor itself (margin
// zero), to the first version, or to one chosen by hand. Proof against the champion alone would not
// suffice: repeatedly losing almost a margin and then gaining a little would lower the anchor.
package gate
