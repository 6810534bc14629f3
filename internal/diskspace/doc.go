// Package diskspace keeps a stream's disk from filling: Decide says, from what is stored and what is free,
// how much topics may take, how many bytes of old rows have to go, and whether new rows still fit; Choose
// says which rows those are, and Topics whose rows stay and why; Quota is the part of a disk that a node may
// use; Reserve holds back the little that a clean-up itself needs.
//
// Its one law: rows that a job still has to train never go, so it is new rows that are refused.
package diskspace
