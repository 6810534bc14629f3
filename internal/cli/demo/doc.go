// Package demo replays a real data set through a complete embedded node while a client requests predictions, and
// reports the quality and the freshness of the answers. It uses the node only as an operator and a client would.
package demo
