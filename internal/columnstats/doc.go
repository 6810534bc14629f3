// Package columnstats counts what the rows of a topic have in the columns that a job reads, and says what is odd about the newest of them:
// a column that stopped coming or comes under another name, event times that cannot be. It is pure; the trainer reads the rows.
package columnstats
